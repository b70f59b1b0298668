#include "load.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/resource.h>
#include <unistd.h>

#include "clock.h"
#include "connection.h"

enum { INPUT_BYTES = 1 << 20, MAX_UNSENT_BYTES = 1 << 20, EVENTS = 256 };

typedef enum { PHASE_WARMUP, PHASE_MEASURE, PHASE_DRAIN } Phase;

/// The keys of an application's counters and locks begin at these indices, beyond those of its sessions.
static const uint64_t first_counter = 1ull << 40, first_lock = 1ull << 47;

typedef struct {
    /// How many of its requests wait for a reply.
    uint32_t in_flight;
    /// The key of the lock that it holds; 0 = none.
    uint64_t lock;
} Client;

struct Load {
    const Options *options;
    const Protocol *protocol;
    Result *result;
    RequestContext context;
    KeyChooser keys;
    uint64_t random;
    /// A client's connections stand together, in the order of the ports.
    Connection *connections;
    Client *clients;
    /// Milliseconds since 1970.
    uint64_t wall_time;
    int epoll;
    uint8_t *input;
    Phase phase;
    uint64_t window_start, window_end;
    /// Requests that may still be sent, and all that wait for a reply.
    uint64_t to_send, waiting;
    /// Open loop: when the next request is due, the time between two, and whose turn it is.
    double due, interval;
    uint32_t turn;
};

static _Noreturn void fail(const char *what) {
    fprintf(stderr, "load-generator: %s\n", what);
    exit(2);
}

static void count_error(Load *load, const char *what, const Waiting *request, const Reply *reply) {
    if (load->result->errors++ > 0) return;
    static const char *const names[] = { "get", "set", "delete", "increment", "touch", "lock", "unlock" };
    int count = reply->kind == REPLY_ERROR ? (int)(reply->count < 80 ? reply->count : 80) : 0;
    snprintf(
        load->result->first_error, sizeof load->result->first_error, "%s of key %llu: %s%s%.*s",
        names[request->operation], (unsigned long long)request->key, what, count > 0 ? ": " : "", count,
        (const char *)reply->bytes
    );
}

static void check(Load *load, const Waiting *request, const Reply *reply) {
    // The replies to PEXPIRE and WAIT can only fail.
    if (request->has_result && reply->kind != REPLY_ERROR) return;
    bool reads = request->operation == OPERATION_GET || request->operation == OPERATION_TOUCH;
    switch (reply->kind) {
    case REPLY_TOO_OLD:
    case REPLY_ERROR: return count_error(load, "failed", request, reply);
    case REPLY_MISSING: return count_error(load, "not found", request, reply);
    case REPLY_DONE:
        if (reads) count_error(load, "not found", request, reply);
        return;
    case REPLY_VALUE:
        if (!reads) return count_error(load, "answered by a value", request, reply);
        if (reply->count != request->value_bytes) return count_error(load, "wrong length", request, reply);
        if (!is_value(request->key, load->context.pattern, request->value_bytes, reply->bytes)) {
            count_error(load, "wrong value", request, reply);
        }
        return;
    case REPLY_NOTICE: return;
    }
}

static void encode(Load *load, Connection *connection, uint32_t id) {
    const Waiting *waiting = &connection->ring[id & connection->ring_mask];
    Request request = { .operation = (Operation)waiting->operation, .id = id, .key = waiting->key,
                        .value_bytes = waiting->value_bytes };
    const CallSeries *series = waiting->series;
    if (series != NULL) {
        uint64_t now = load->wall_time + series->clock_offset;
        // A number for each series: with a wrong count of shards, two of them meet in one deduplication table.
        uint64_t client = connection->client ^ (uint64_t)(uintptr_t)series;
        request.call = (CallId){ .client = client, .number = waiting->call_number,
                                 .first_open = series->closed + 1, .lane = waiting->lane,
                                 .began_milliseconds = now > series->cutoff ? now : series->cutoff + 1 };
    }
    uint8_t *bytes = buffer_reserve(&connection->output, request.value_bytes + MAX_REQUEST_OVERHEAD);
    connection->output.end += load->protocol->encode(&load->context, &request, bytes);
}

/// Chooses an application's next operation, and moves a session's key to that of a counter or a lock if it needs one.
static Operation choose_for_application(Load *load, Client *client, uint64_t *key) {
    if (client->lock != 0) {
        *key = client->lock;
        client->lock = 0;
        return OPERATION_UNLOCK;
    }
    uint64_t percent = random_below(&load->random, 100);
    if (percent < 60) return OPERATION_TOUCH;
    if (percent < 80) return OPERATION_SET;
    // Each lock is new, also beside those that an earlier run still holds.
    *key = percent < 90 ? first_counter + *key : first_lock + mix(nanoseconds()) % first_lock;
    return percent < 90 ? OPERATION_INCREMENT : OPERATION_LOCK;
}

/// A client's next request. A write goes to the primary of its shard, a Get to any node.
static void issue(Load *load, uint32_t client, uint64_t started) {
    const Options *options = load->options;
    uint64_t key = choose_key(&load->keys);
    Operation operation = OPERATION_SET;
    if (options->command == COMMAND_DELETE) operation = OPERATION_DELETE;
    else if (options->is_application) operation = choose_for_application(load, &load->clients[client], &key);
    else if (options->increments) operation = OPERATION_INCREMENT;
    else if (options->get_percent == 100) operation = OPERATION_GET;
    else if (options->get_percent > 0
             && (int)random_below(&load->random, 100) < options->get_percent) operation = OPERATION_GET;
    Waiting waiting = { .started = started, .key = key, .value_bytes = value_size(&options->value_sizes, key),
                        .operation = (uint8_t)operation, .is_waiting = true };
    if (load->protocol == &protocol_resp) waiting.extra_replies = resp_extra_commands(&load->context, operation);
    Connection *connection = &load->connections[client * options->port_count];
    // The calls of a lane must not overlap.
    if (options->is_application && load->clients[client].in_flight == 0) waiting.lane = connection->client;
    if (operation != OPERATION_GET) {
        uint32_t shard = shard_of_key(key, options->shards);
        if (options->primaries != NULL) connection += options->primaries[shard];
        waiting.series = &connection->series[shard];
        waiting.call_number = ++waiting.series->begun;
    } else if (options->port_count > 1) {
        connection += random_below(&load->random, options->port_count);
    }
    connection->ring[connection->next & connection->ring_mask] = waiting;
    encode(load, connection, connection->next++);
    load->clients[client].in_flight++;
    load->waiting++;
    load->to_send--;
}

static void flush(Load *load, Connection *connection) {
    if (!connection_flush(connection)) fail("the server closed a connection");
    bool wants_write = connection->output.start < connection->output.end;
    if (wants_write == connection->wants_write) return;
    connection->wants_write = wants_write;
    struct epoll_event event = { .events = EPOLLIN | (wants_write ? EPOLLOUT : 0), .data.ptr = connection };
    epoll_ctl(load->epoll, EPOLL_CTL_MOD, connection->socket, &event);
}

static void flush_client(Load *load, uint32_t client) {
    uint32_t nodes = load->options->port_count;
    for (uint32_t node = 0; node < nodes; node++) flush(load, &load->connections[client * nodes + node]);
}

/// The closed loop's next round of one client.
static void issue_round(Load *load, uint32_t client, uint64_t now) {
    for (uint32_t count = 0; count < load->options->depth && load->to_send > 0; count++) issue(load, client, now);
    flush_client(load, client);
}

/// One of the client's connections has no room for another request.
static bool is_full(const Load *load, uint32_t client) {
    uint32_t nodes = load->options->port_count;
    for (uint32_t node = 0; node < nodes; node++) {
        const Connection *connection = &load->connections[client * nodes + node];
        if (connection->ring[connection->next & connection->ring_mask].is_waiting) return true;
        if (connection->output.end - connection->output.start > MAX_UNSENT_BYTES) return true;
    }
    return false;
}

/// The open loop's requests that are due by now, of the clients in turn.
static void issue_due(Load *load, uint64_t now) {
    uint32_t count = load->options->connections, first = load->turn, touched = 0;
    while (load->due <= (double)now && load->to_send > 0) {
        // A server is far behind. The request stays due, and its latency goes on growing.
        if (is_full(load, load->turn)) break;
        issue(load, load->turn, (uint64_t)load->due);
        load->due += load->interval;
        load->turn = (load->turn + 1) % count;
        touched++;
    }
    for (uint32_t index = 0; index < touched && index < count; index++) flush_client(load, (first + index) % count);
}

/// The request that a reply answers; NULL if none of this connection waits for it.
static Waiting *waiting_for(Load *load, Connection *connection, const Reply *reply) {
    uint32_t number = load->protocol->has_ids ? reply->id : connection->oldest;
    if (connection->next - number - 1 > connection->ring_mask) return NULL;
    Waiting *request = &connection->ring[number & connection->ring_mask];
    return request->is_waiting ? request : NULL;
}

static uint32_t client_of(const Load *load, const Connection *connection) {
    return (uint32_t)(connection - load->connections) / load->options->port_count;
}

/// Closes the calls before the oldest request that still waits.
static void close_calls(Connection *connection) {
    for (; connection->oldest != connection->next; connection->oldest++) {
        const Waiting *request = &connection->ring[connection->oldest & connection->ring_mask];
        if (request->is_waiting) return;
        if (request->series != NULL) request->series->closed = request->call_number;
    }
}

static void take_reply(Load *load, Connection *connection, const Reply *reply, uint64_t now) {
    if (reply->kind == REPLY_NOTICE) return;
    Waiting *request = waiting_for(load, connection, reply);
    if (request == NULL) {
        if (reply->kind == REPLY_ERROR) fprintf(stderr, "%.*s\n", (int)reply->count, (const char *)reply->bytes);
        fail("a reply to no request");
    }
    if (reply->kind == REPLY_TOO_OLD && request->series != NULL) {
        // The shard has refused the call's only copy, so its number may begin anew.
        if (reply->server_milliseconds > 0) request->series->clock_offset = reply->server_milliseconds - load->wall_time;
        request->series->cutoff = reply->floor_milliseconds;
        encode(load, connection, reply->id);
        return flush(load, connection);
    }
    check(load, request, reply);
    request->has_result = true;
    if (request->extra_replies-- > 0) return;
    request->is_waiting = false;
    close_calls(connection);
    Client *client = &load->clients[client_of(load, connection)];
    client->in_flight--;
    if (request->operation == OPERATION_LOCK) client->lock = request->key;
    load->waiting--;
    if (load->phase != PHASE_MEASURE) return;
    load->result->operations++;
    uint64_t latency = now > request->started ? now - request->started : 0;
    histogram_record(&load->result->latencies, latency);
    if (load->options->get_percent < 100 && request->operation == OPERATION_GET) {
        histogram_record(&load->result->get_latencies, latency);
    }
}

static void receive(Load *load, Connection *connection) {
    // An incomplete reply moves to the front of the shared input, and what arrives goes behind it.
    Buffer *partial = &connection->partial;
    size_t kept = partial->end;
    if (kept > 0) memcpy(load->input, partial->bytes, kept);
    partial->end = 0;
    ptrdiff_t received = connection_receive(connection, load->input + kept, INPUT_BYTES);
    if (received < 0) fail("the server closed a connection");
    size_t end = kept + (size_t)received, start = 0;
    uint64_t now = nanoseconds();
    while (start < end) {
        Reply reply;
        ptrdiff_t taken = load->protocol->decode(load->input + start, end - start, &reply);
        if (taken < 0) fail("a reply that is none of this protocol");
        if (taken == 0) break;
        take_reply(load, connection, &reply, now);
        start += (size_t)taken;
    }
    if (start < end) {
        if (end - start > INPUT_BYTES * 80) fail("a reply too long");
        memcpy(buffer_reserve(partial, end - start), load->input + start, end - start);
        partial->end = end - start;
    }
    uint32_t client = client_of(load, connection);
    bool is_idle = load->clients[client].in_flight == 0;
    if (is_idle && load->options->rate == 0 && load->to_send > 0) issue_round(load, client, now);
    if (received > 0 && connection_has_buffered(connection)) receive(load, connection);
}

static void measure_cpu(Load *load) {
    Result *result = load->result;
    for (int index = 0; index < load->options->pid_count; index++) {
        uint64_t time = cpu_nanoseconds(load->options->pids[index]);
        if (time == 0) fail("no CPU time of a server's process");
        result->server_cpu_nanoseconds[index] = time - result->server_cpu_nanoseconds[index];
    }
    result->generator_cpu_nanoseconds = nanoseconds_of(CLOCK_PROCESS_CPUTIME_ID) - result->generator_cpu_nanoseconds;
}

/// Opens and closes the measured window. Returns false when all is done.
static bool advance(Load *load, uint64_t now) {
    const Options *options = load->options;
    if (load->phase == PHASE_WARMUP && now >= load->window_start) {
        measure_cpu(load);
        load->phase = PHASE_MEASURE;
        load->window_start = nanoseconds();
        load->window_end = load->window_start + (uint64_t)(options->seconds * 1e9);
    }
    bool is_over = options->requests > 0 ? load->to_send == 0 && load->waiting == 0 : now >= load->window_end;
    if (load->phase == PHASE_MEASURE && is_over) {
        load->result->seconds = (double)(nanoseconds() - load->window_start) / 1e9;
        measure_cpu(load);
        load->phase = PHASE_DRAIN;
        load->to_send = 0;
    }
    return load->phase != PHASE_DRAIN || load->waiting > 0;
}

/// How long the loop may sleep: until a request is due, or the window begins or ends.
static struct timespec sleep_time(const Load *load, uint64_t now) {
    uint64_t until = load->phase == PHASE_WARMUP ? load->window_start : load->window_end;
    if (load->options->requests > 0 || load->phase == PHASE_DRAIN) until = now + 100000000;
    if (load->options->rate > 0 && load->to_send > 0 && (uint64_t)load->due < until) until = (uint64_t)load->due;
    uint64_t time = until > now ? until - now : 0;
    return (struct timespec){ .tv_sec = (time_t)(time / 1000000000), .tv_nsec = (long)(time % 1000000000) };
}

static void open_connections(Load *load) {
    const Options *options = load->options;
    struct rlimit limit;
    getrlimit(RLIMIT_NOFILE, &limit);
    limit.rlim_cur = limit.rlim_max;
    setrlimit(RLIMIT_NOFILE, &limit);
    uint32_t count = options->connections * options->port_count;
    load->connections = calloc(count, sizeof(Connection));
    load->clients = calloc(options->connections, sizeof(Client));
    if (load->connections == NULL || load->clients == NULL) fail("out of memory");
    // The client id must not come from the seed: a shard would answer the calls of a second run from its table.
    uint64_t random = mix(nanoseconds()) ^ (uint64_t)getpid();
    for (uint32_t index = 0; index < count; index++) {
        Connection *connection = &load->connections[index];
        *connection = connection_open(options, options->ports[index % options->port_count]);
        connection->client = random_next(&random) | 1;
        connection->series = calloc(options->shards, sizeof(CallSeries));
        if (connection->series == NULL) fail("out of memory");
        struct epoll_event event = { .events = EPOLLIN, .data.ptr = connection };
        if (epoll_ctl(load->epoll, EPOLL_CTL_ADD, connection->socket, &event) < 0) fail("epoll_ctl failed");
        flush(load, connection);
    }
}

Load *load_open(const Options *options) {
    Load *load = malloc(sizeof(Load));
    uint8_t *pattern = malloc(options->value_sizes.max + 1);
    // A reply of 64 MiB may arrive in pieces: its first part, and the next of INPUT_BYTES.
    uint8_t *input = malloc(81 * (size_t)INPUT_BYTES);
    if (load == NULL || pattern == NULL || input == NULL) fail("out of memory");
    uint64_t random = options->seed;
    for (uint32_t place = 0; place < options->value_sizes.max; place++) pattern[place] = (uint8_t)random_next(&random);
    *load = (Load){
        .options = options, .protocol = options->protocol, .input = input,
        // A separate generator: otherwise the key would decide the operation, and no Get would read a written key.
        .random = mix(~random),
        .context = { .pattern = pattern, .ttl_milliseconds = options->ttl_milliseconds,
                     .ttl_spread_milliseconds = options->ttl_spread_milliseconds, .view = options->view,
                     .slack_milliseconds = options->slack_milliseconds, .wait = options->wait },
        .keys = key_chooser(options->distribution, options->keys, options->first, options->stride, random),
        .epoll = epoll_create1(EPOLL_CLOEXEC),
    };
    open_connections(load);
    return load;
}

void load_run(Load *load, Result *result) {
    const Options *options = load->options;
    memset(result, 0, sizeof *result);
    load->result = result;
    load->phase = PHASE_WARMUP;
    load->to_send = options->requests > 0 ? options->requests : UINT64_MAX;
    load->wall_time = milliseconds_since_1970();
    uint64_t now = nanoseconds();
    load->window_start = now + (uint64_t)(options->warmup_seconds * 1e9);
    load->due = (double)now;
    load->interval = options->rate > 0 ? 1e9 / options->rate : 0;
    advance(load, now);
    for (uint32_t index = 0; options->rate == 0 && index < options->connections; index++) {
        issue_round(load, index, nanoseconds());
    }
    while (advance(load, now = nanoseconds())) {
        load->wall_time = milliseconds_since_1970();
        if (options->rate > 0) issue_due(load, now);
        struct timespec time = sleep_time(load, now);
        struct epoll_event events[EVENTS];
        int count = epoll_pwait2(load->epoll, events, EVENTS, &time, NULL);
        if (count < 0 && errno != EINTR) fail("epoll_pwait2 failed");
        for (int index = 0; index < count; index++) {
            Connection *connection = events[index].data.ptr;
            if (events[index].events & EPOLLOUT) flush(load, connection);
            if (events[index].events & (EPOLLIN | EPOLLHUP | EPOLLERR)) receive(load, connection);
        }
    }
}
