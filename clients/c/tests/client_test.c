/* The client over TCP, against a server that each test scripts. */
#include <arpa/inet.h>
#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "support.h"
#include "url.h"

enum { LARGE = 8 << 20 };

/* A server in a thread: takes a connection, says HELLO, plays the script, and closes. */
typedef struct {
    int listener;
    uint16_t port;
    void (*script)(int peer);
    pthread_t thread;
} scripted_server;

static void read_all(int peer, void *bytes, size_t count) {
    CHECK(recv(peer, bytes, count, MSG_WAITALL) == (ssize_t)count);
}

static void write_all(int peer, const void *bytes, size_t count) {
    for (size_t done = 0; done < count;) {
        ssize_t written = send(peer, (const uint8_t *)bytes + done, count - done, MSG_NOSIGNAL);
        CHECK(written > 0);
        done += (size_t)written;
    }
}

/* Sends and empties the buffer. */
static void send_buffer(int peer, buffer *out) {
    write_all(peer, out->bytes, out->count);
    buffer_free(out);
}

/* The next frame's header; the payload is appended to `payload` unless that is NULL. */
static frame_header read_frame(int peer, buffer *payload) {
    uint8_t bytes[FRAME_HEADER_BYTES];
    read_all(peer, bytes, sizeof(bytes));
    frame_header header = frame_read(bytes);
    uint8_t *read = malloc(header.length + 1);
    read_all(peer, read, header.length);
    if (payload != NULL) buffer_append(payload, read, header.length);
    free(read);
    return header;
}

static _Thread_local int listener;

static int accept_as(char *cluster) {
    int peer = accept(listener, NULL, NULL);
    CHECK(peer >= 0);
    uint8_t preface[sizeof(frame_preface)];
    read_all(peer, preface, sizeof(preface));
    CHECK(memcmp(preface, frame_preface, sizeof(preface)) == 0);
    Kv__Hello hello = KV__HELLO__INIT;
    hello.max_payload_bytes = 2 * LARGE;
    hello.cluster = cluster;
    buffer out = {0};
    append_message(&out, (frame_header){.type = FRAME_HELLO}, &hello);
    send_buffer(peer, &out);
    return peer;
}

static void *serve(void *data) {
    scripted_server *self = data;
    listener = self->listener;
    int peer = accept_as("ours");
    self->script(peer);
    close(peer);
    return NULL;
}

/* A listener on a free port, which nobody serves yet. */
static scripted_server listen_on_free_port(void) {
    scripted_server self = {.listener = socket(AF_INET, SOCK_STREAM, 0)};
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    socklen_t size = sizeof(address);
    CHECK(bind(self.listener, (struct sockaddr *)&address, size) == 0 && listen(self.listener, 8) == 0);
    CHECK(getsockname(self.listener, (struct sockaddr *)&address, &size) == 0);
    self.port = ntohs(address.sin_port);
    return self;
}

static shardkv_client *connect_to(scripted_server *server, void (*script)(int peer)) {
    *server = listen_on_free_port();
    server->script = script;
    CHECK(pthread_create(&server->thread, NULL, serve, server) == 0);
    return open_client(server->port);
}

static void stop(scripted_server *server) {
    CHECK(pthread_join(server->thread, NULL) == 0);
    close(server->listener);
}

static void begin_get(shardkv_client *client, outcome *result, const char *key) {
    *result = (outcome){.source = shardkv_last_status(client)};
    Kv__GetRequest request = get_request(key);
    kv__kv__get(shardkv_service(client), &request, record_get, result);
}

static void answer_two_in_reverse(int peer) {
    buffer out = {0}, payload = {0};
    frame_header first = read_frame(peer, &payload), second = read_frame(peer, NULL);
    CHECK(first.type == FRAME_REQUEST && first.code == 0 && first.auxiliary > 0 && first.auxiliary <= 60000);
    CHECK(payload.count == 7 && memcmp(payload.bytes + 2, "apple", 5) == 0);
    append_value(&out, second.request_id, "second");
    append_value(&out, first.request_id, "first");
    send_buffer(peer, &out);
    buffer_free(&payload);
}

static void waiting_runs_all_closures(void) {
    scripted_server server;
    shardkv_client *client = connect_to(&server, answer_two_in_reverse);
    CHECK(shardkv_hello(client) == NULL);
    outcome first, second;
    begin_get(client, &first, "apple");
    begin_get(client, &second, "pear");
    CHECK(first.runs == 0 && shardkv_pending(client) == 2);
    shardkv_wait(client);
    CHECK(has_value(&first, "first") && has_value(&second, "second"));
    CHECK(shardkv_pending(client) == 0 && shardkv_hello(client)->max_payload_bytes == 2 * LARGE);
    shardkv_close(client);
    stop(&server);
    outcome_free(&first);
    outcome_free(&second);
}

static void begin_increment(shardkv_client *client, outcome *result) {
    *result = (outcome){.source = shardkv_last_status(client)};
    Kv__IncrementRequest request = KV__INCREMENT_REQUEST__INIT;
    kv__kv__increment(shardkv_service(client), &request, (Kv__WriteResponse_Closure)record, result);
}

/* Runs one Increment against a script. */
static outcome increment_with(void (*script)(int peer)) {
    scripted_server server;
    shardkv_client *client = connect_to(&server, script);
    shardkv_set_attempt_timeout(client, 2000);
    outcome result;
    begin_increment(client, &result);
    shardkv_wait(client);
    shardkv_close(client);
    stop(&server);
    return result;
}

/* Reads an Increment, and returns its frame's id. Its call id must equal `id`, or is stored there at first. */
static uint32_t read_increment(int peer, Kv__CallId *id) {
    buffer payload = {0};
    frame_header header = read_frame(peer, &payload);
    CHECK(header.code == 0x0b && header.flags == FRAME_FLAG_ROUTED);
    Kv__IncrementRequest *request = kv__increment_request__unpack(NULL, payload.count, payload.bytes);
    CHECK(request->call != NULL && request->call->client != 0);
    if (id->client == 0) *id = *request->call;
    CHECK(id->client == request->call->client && id->number == request->call->number);
    CHECK(id->began_ms == request->call->began_ms);
    kv__increment_request__free_unpacked(request, NULL);
    buffer_free(&payload);
    return header.request_id;
}

static void answer(int peer, uint32_t id, shardkv_code code, shardkv_reason reason) {
    buffer out = {0};
    append_error(&out, FRAME_RESPONSE, id, code, reason, "");
    send_buffer(peer, &out);
}

/* The client must close without sending anything more. */
static void await_close(int peer) { CHECK(recv(peer, &(uint8_t){0}, 1, 0) <= 0); }

static void fail_in_every_way(int cut) {
    Kv__CallId *id = &(Kv__CallId)KV__CALL_ID__INIT;
    read_increment(cut, id);
    write_all(cut, "half a", 6);
    shutdown(cut, SHUT_RDWR);

    int hung = accept_as("ours");
    read_increment(hung, id);
    await_close(hung);
    close(hung);

    int stranger = accept_as("theirs");
    await_close(stranger);
    close(stranger);

    int draining = accept_as("ours");
    uint32_t refused = read_increment(draining, id);
    buffer out = {0};
    append_error(&out, FRAME_GOAWAY, 0, SHARDKV_UNAVAILABLE, SHARDKV_REASON_DRAINING, "bye");
    send_buffer(draining, &out);
    answer(draining, refused, SHARDKV_UNAVAILABLE, SHARDKV_REASON_DRAINING);
    await_close(draining);
    close(draining);

    int busy = accept_as("ours");
    answer(busy, read_increment(busy, id), SHARDKV_RESOURCE_EXHAUSTED, SHARDKV_REASON_OVERLOADED);
    answer(busy, read_increment(busy, id), SHARDKV_OK, SHARDKV_REASON_NONE);
    close(busy);
}

static void a_write_is_retried_with_one_id(void) {
    outcome result = increment_with(fail_in_every_way);
    CHECK(result.runs == 1 && result.has_response && result.status.code == SHARDKV_OK);
}

static void refuse(int peer) {
    answer(peer, read_frame(peer, NULL).request_id, SHARDKV_RESOURCE_EXHAUSTED, SHARDKV_REASON_MEMORY_FULL);
    await_close(peer);
}

static void cut_and_refuse(int peer) {
    read_frame(peer, NULL);
    shutdown(peer, SHUT_RDWR);
    int next = accept_as("ours");
    refuse(next);
    close(next);
}

static void forget(int peer) {
    answer(peer, read_frame(peer, NULL).request_id, SHARDKV_UNKNOWN, SHARDKV_REASON_TOO_OLD);
    await_close(peer);
}

static void only_a_write_in_doubt_is_unknown(void) {
    outcome refused = increment_with(refuse), in_doubt = increment_with(cut_and_refuse), old = increment_with(forget);
    CHECK(has_failed(&refused, SHARDKV_RESOURCE_EXHAUSTED, SHARDKV_REASON_MEMORY_FULL));
    CHECK(has_failed(&in_doubt, SHARDKV_UNKNOWN, SHARDKV_REASON_INDETERMINATE));
    CHECK(has_failed(&old, SHARDKV_UNKNOWN, SHARDKV_REASON_TOO_OLD));
}

static void cut_and_refuse_a_step(int peer) {
    read_frame(peer, NULL);
    shutdown(peer, SHUT_RDWR);
    int next = accept_as("ours");
    answer(next, read_frame(next, NULL).request_id, SHARDKV_FAILED_PRECONDITION, SHARDKV_REASON_STEP_REFUSED);
    await_close(next);
    close(next);
}

static void a_refused_step_ends_the_doubt(void) {
    outcome result = increment_with(cut_and_refuse_a_step);
    CHECK(has_failed(&result, SHARDKV_FAILED_PRECONDITION, SHARDKV_REASON_STEP_REFUSED) && result.refused_index == 7);
}

static void cut_and_refuse_the_layout(int peer) {
    read_frame(peer, NULL);
    shutdown(peer, SHUT_RDWR);
    int next = accept_as("ours");
    answer(next, read_frame(next, NULL).request_id, SHARDKV_FAILED_PRECONDITION, SHARDKV_REASON_SHARDED_DATABASE);
    await_close(next);
    close(next);
}

static void a_sharded_database_ends_the_doubt(void) {
    outcome result = increment_with(cut_and_refuse_the_layout);
    CHECK(has_failed(&result, SHARDKV_FAILED_PRECONDITION, SHARDKV_REASON_SHARDED_DATABASE));
}

static void unreachable_nodes_are_reported_by_calls(void) {
    scripted_server server = listen_on_free_port();
    shardkv_client *client = open_client(server.port);
    shardkv_set_timeout(client, 20);
    outcome result;
    begin_increment(client, &result);
    shardkv_wait(client);
    CHECK(has_failed(&result, SHARDKV_DEADLINE_EXCEEDED, SHARDKV_REASON_NONE));
    close(server.listener);
    shardkv_set_timeout(client, 1000);
    begin_increment(client, &result);
    shardkv_wait(client);
    CHECK(has_failed(&result, SHARDKV_UNAVAILABLE, SHARDKV_REASON_NONE) && strstr(result.message, "127.0.0.1") != NULL);
    shardkv_close(client);
}

static void closing_cancels(void) {
    scripted_server server = listen_on_free_port();
    shardkv_client *client = open_client(server.port);
    /* Two calls are in flight, and two wait. One of each is cancelled before the client closes. */
    outcome results[4];
    for (int index = 0; index < 4; index++) {
        begin_increment(client, &results[index]);
        if (index < 2) shardkv_process(client);
        uint32_t call = shardkv_last_call(client);
        if (index % 2 == 0) {
            CHECK(shardkv_cancel(client, call) && !shardkv_cancel(client, call) && shardkv_timeout_ms(client) == 0);
            shardkv_process(client);
        }
        CHECK(results[index].runs == (index % 2 == 0));
    }
    protobuf_c_service_destroy(shardkv_service(client));
    for (int index = 0; index < 4; index++) CHECK(has_failed(&results[index], SHARDKV_CANCELLED, SHARDKV_REASON_NONE));
    shardkv_close(NULL);
    close(server.listener);
}

static void a_stream_is_refused_with_a_remedy(void) {
    shardkv_client *client = open_client(1);
    outcome result = {.source = shardkv_last_status(client)};
    Kv__WatchRequest request = KV__WATCH_REQUEST__INIT;
    kv__kv__watch_stream(shardkv_service(client), &request, (Kv__WatchResponse_Closure)record, &result);
    shardkv_wait(client);
    CHECK(has_failed(&result, SHARDKV_UNIMPLEMENTED, SHARDKV_REASON_NONE) && strstr(result.message, "cursor") != NULL);
    shardkv_close(client);
}

static void urls_are_parsed(void) {
    address found[3];
    CHECK(url_parse("shardkv://a,[::1]:7,b.example:65535/?routed=true", found) == 3);
    CHECK(strcmp(found[0].host, "a") == 0 && strcmp(found[0].port, "9000") == 0);
    CHECK(strcmp(found[1].host, "::1") == 0 && strcmp(found[1].port, "7") == 0);
    static const char *const malformed[] = {
        "a:1",           "shardkv://",     "shardkv://a,",  "shardkv://a:",  "shardkv://a:65536",
        "shardkv://u@a", "shardkv://[::1", "shardkv://a/b", "shardkv://a?b", "shardkv://a:1234567",
        "shardkv://a\r", "shardkv://a;b",  "shardkv://a, b",
    };
    for (size_t index = 0; index < sizeof(malformed) / sizeof(*malformed); index++) {
        char error[128];
        CHECK(shardkv_open(&(shardkv_options){.url = malformed[index]}, error, sizeof(error)) == NULL);
        CHECK(strstr(error, "the URL must be") != NULL);
    }
}

/* Sends a large answer while the client still sends a large request: both sides must read while they write. */
static void answer_before_reading(int peer) {
    buffer out = {0};
    frame_header first = read_frame(peer, NULL);
    char *value = malloc(LARGE + 1);
    memset(value, 'v', LARGE);
    value[LARGE] = 0;
    append_value(&out, first.request_id, value);
    free(value);
    send_buffer(peer, &out);
    frame_header second = read_frame(peer, NULL);
    append_frame(&out, (frame_header){.type = FRAME_RESPONSE, .request_id = second.request_id}, NULL);
    send_buffer(peer, &out);
}

static void the_client_reads_while_it_writes(void) {
    scripted_server server;
    shardkv_client *client = connect_to(&server, answer_before_reading);
    outcome get, set = {.source = shardkv_last_status(client)};
    begin_get(client, &get, "k");
    Kv__SetRequest request = KV__SET_REQUEST__INIT;
    request.key = get_request("k").key;
    request.value = (ProtobufCBinaryData){.len = LARGE, .data = calloc(LARGE, 1)};
    kv__kv__set(shardkv_service(client), &request, (Kv__SetResponse_Closure)record, &set);
    free(request.value.data);
    shardkv_wait(client);
    CHECK(get.runs == 1 && get.value.count == LARGE && get.value.bytes[LARGE - 1] == 'v');
    CHECK(set.runs == 1 && set.has_response);
    shardkv_close(client);
    stop(&server);
    outcome_free(&get);
}

static void echo_slowly(int peer) {
    buffer out = {0};
    for (int calls = 0; calls < 20; calls++) {
        frame_header header = read_frame(peer, NULL);
        append_value(&out, header.request_id, "value");
        for (size_t index = 0; index < out.count; index++) write_all(peer, out.bytes + index, 1);
        buffer_free(&out);
    }
}

/* An event loop of the caller's, over several clients at once. */
static void clients_fit_into_an_event_loop(void) {
    enum { COUNT = 3, CALLS = 20 };
    scripted_server servers[COUNT];
    shardkv_client *clients[COUNT];
    static outcome results[COUNT][CALLS];
    for (int index = 0; index < COUNT; index++) {
        clients[index] = connect_to(&servers[index], echo_slowly);
        for (int call = 0; call < CALLS; call++) begin_get(clients[index], &results[index][call], "k");
    }
    for (size_t pending = 1; pending > 0;) {
        struct pollfd waiting[COUNT];
        int timeout = -1;
        for (int index = 0; index < COUNT; index++) {
            waiting[index] = (struct pollfd){.fd = shardkv_fd(clients[index]),
                                             .events = shardkv_events(clients[index])};
            int own = shardkv_timeout_ms(clients[index]);
            if (own >= 0 && (timeout < 0 || own < timeout)) timeout = own;
        }
        CHECK(poll(waiting, COUNT, timeout) >= 0 || errno == EINTR);
        pending = 0;
        for (int index = 0; index < COUNT; index++) {
            shardkv_process(clients[index]);
            pending += shardkv_pending(clients[index]);
        }
    }
    for (int index = 0; index < COUNT; index++) {
        for (int call = 0; call < CALLS; call++) {
            CHECK(has_value(&results[index][call], "value"));
            outcome_free(&results[index][call]);
        }
        shardkv_close(clients[index]);
        stop(&servers[index]);
    }
}

int main(int count, char **arguments) {
    (void)count;
    RUN(waiting_runs_all_closures);
    RUN(a_write_is_retried_with_one_id);
    RUN(only_a_write_in_doubt_is_unknown);
    RUN(a_refused_step_ends_the_doubt);
    RUN(a_sharded_database_ends_the_doubt);
    RUN(unreachable_nodes_are_reported_by_calls);
    RUN(a_stream_is_refused_with_a_remedy);
    RUN(urls_are_parsed);
    RUN(closing_cancels);
    RUN(the_client_reads_while_it_writes);
    RUN(clients_fit_into_an_event_loop);
    tests_passed(arguments[0]);
}
