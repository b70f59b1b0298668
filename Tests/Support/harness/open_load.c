// Callers that arrive at a set rate, whatever the server does. It prints one line of JSON each second.
//
//   SHARDKV_TOKEN=… open-load KIND CONNECTIONS PORT…
//
// A line of the standard input sets the rate; a negative one keeps that many calls in flight instead. The end of the
// input ends the program. Half of the calls are Gets, and half are Sets with request ids. A failed attempt is retried.
//
// KIND  native, grpc, shared: the calls share their connections to the native, gRPC or Redis port.
//       pool: each Redis connection has one call, and a timeout closes it. A call that finds none free is lost.
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <err.h>
#include <netinet/tcp.h>
#include <nghttp2/nghttp2.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <time.h>
#include <unistd.h>

enum { NATIVE, GRPC, SHARED, POOL };
enum { CLOSED, HANDSHAKE, LOGIN, OPEN };
enum { GOOD, REFUSED, TIMEOUT, BROKEN };
// The ring must hold all attempts of one timeout.
enum { RING = 1 << 24, BUFFER = 1 << 16, MOST_PORTS = 16 };
enum { TIMEOUT_MS = 1000, BACKOFF_MS = 50, RETRIES = 2, WRITE_PERCENT = 50, KEYS = 10000, VALUE_BYTES = 200 };
enum { REQUEST = 2, RESPONSE = 3, ROUTED = 2, AUTHENTICATE = 8 };

typedef struct {
    unsigned *items, head, tail;
} Queue;
typedef struct {
    int socket, state, port, input_bytes, output_bytes, streams, is_busy, tries;
    long deadline;
    SSL *tls;
    nghttp2_session *http;
    char *input, *output;
    Queue unsent, sent;
} Link;
typedef struct {
    long began;
    Link *link;
    int stream;
    char tries, is_open, writes, status;
} Attempt;

static int kind, link_count, poller, ports[MOST_PORTS], port_count, in_flight, idle_count;
static long now, wall_offset, rate, offered, late, outcomes[BROKEN + 1];
static char *token, value[VALUE_BYTES + 1];
static SSL_CTX *context;
static Link *links, **idle;
static Attempt attempts[RING];
static unsigned oldest = 1, next = 1;
static Queue backoffs;

static int is_empty(Queue *queue) { return queue->head == queue->tail; }
static unsigned pop(Queue *queue) { return queue->items[queue->head++ % RING]; }

static void push(Queue *queue, unsigned item) {
    if (!queue->items) queue->items = malloc(RING * sizeof item);
    queue->items[queue->tail++ % RING] = item;
}

static long milliseconds(clockid_t clock) {
    struct timespec time;
    clock_gettime(clock, &time);
    return time.tv_sec * 1000 + time.tv_nsec / 1000000;
}

// Requests

// With sprintf, this program would need more time for a request than a server needs to refuse it.
static char *put_digits(char *to, unsigned long number, int base, int count) {
    for (int index = count - 1; index >= 0; index--, number /= base) to[index] = "0123456789abcdef"[number % base];
    return to + count;
}

// Writes a GetRequest, or a SetRequest with a request id, and returns its size.
static int protobuf(char *to, int writes) {
    char *end = put_digits(mempcpy(to, "\x0a\x0fsession:", 10), rand() % KEYS, 10, 7);
    if (!writes) return end - to;
    end = mempcpy(end, (char[]){0x12, 128 | (VALUE_BYTES & 127), VALUE_BYTES >> 7}, 3);
    end = mempcpy(end, value, VALUE_BYTES);
    end = put_digits(mempcpy(end, "\x62\x20", 2), now + wall_offset, 16, 12);
    return put_digits(mempcpy(end, "7000", 4), (unsigned long)rand() << 32 | rand(), 16, 16) - to;
}

static void add_frame(Link *link, int method, unsigned id, int time_left, int size) {
    unsigned header[] = {size, REQUEST | ROUTED << 8 | method << 16, id, time_left};
    memcpy(link->output + link->output_bytes, header, 16);
    link->output_bytes += 16 + size;
}

static void add_command(Link *link) {
    char *to = link->output + link->output_bytes, key[32];
    sprintf(key, "$15\r\nsession:%07d\r\n", rand() % KEYS);
    if (rand() % 100 < WRITE_PERCENT) {
        link->output_bytes += sprintf(to, "*3\r\n$3\r\nSET\r\n%s$%d\r\n%s\r\n", key, VALUE_BYTES, value);
    } else {
        link->output_bytes += sprintf(to, "*2\r\n$3\r\nGET\r\n%s", key);
    }
}

// Calls that share connections

static void begin_attempt(int tries) {
    if (next - oldest >= RING) errx(1, "more than %d attempts are under way", RING);
    Link *link = &links[rand() % link_count];
    attempts[next % RING] = (Attempt){now, link, 0, tries, 1, rand() % 100 < WRITE_PERCENT, -1};
    push(&link->unsent, next++);
}

static void end_attempt(unsigned id, int outcome) {
    Attempt *attempt = &attempts[id % RING];
    if (!attempt->is_open) {
        late += outcome == GOOD;
        return;
    }
    attempt->is_open = 0;
    outcomes[outcome]++;
    if (outcome != GOOD && attempt->tries < RETRIES) {
        attempt->began = now;
        return push(&backoffs, id);
    }
    in_flight--;
}

static ssize_t http_body(nghttp2_session *http, int stream, uint8_t *to, size_t room, uint32_t *flags,
                         nghttp2_data_source *source, void *link) {
    if (room < VALUE_BYTES + 80) return NGHTTP2_ERR_PAUSE;
    unsigned size = protobuf((char *)to + 5, source->fd), big_endian = htonl(size);
    to[0] = 0;
    memcpy(to + 1, &big_endian, 4);
    *flags = NGHTTP2_DATA_FLAG_EOF;
    return 5 + size;
}

static int http_header(nghttp2_session *http, const nghttp2_frame *frame, const uint8_t *name, size_t name_bytes,
                       const uint8_t *text, size_t text_bytes, uint8_t flags, void *link) {
    long id = (long)nghttp2_session_get_stream_user_data(http, frame->hd.stream_id);
    if (!strcmp((char *)name, "grpc-status")) attempts[id % RING].status = atoi((char *)text);
    return 0;
}

static int http_end(nghttp2_session *http, int stream, uint32_t error, void *link) {
    long id = (long)nghttp2_session_get_stream_user_data(http, stream);
    ((Link *)link)->streams--;
    end_attempt(id, attempts[id % RING].status ? REFUSED : GOOD);
    return 0;
}

#define HEADER(name, text) {(uint8_t *)name, (uint8_t *)(text), strlen(name), strlen(text), 0}

static void add_attempt(Link *link, unsigned id) {
    Attempt *attempt = &attempts[id % RING];
    int time_left = attempt->began + TIMEOUT_MS - now;
    if (!attempt->is_open || time_left <= 0) return;
    if (kind == NATIVE) {
        int size = protobuf(link->output + link->output_bytes + 16, attempt->writes);
        add_frame(link, attempt->writes, id, time_left, size);
    } else if (kind == SHARED) {
        add_command(link);
        push(&link->sent, id);
    } else {
        char bearer[200], limit[20];
        sprintf(bearer, "Bearer %s", token);
        sprintf(limit, "%dm", time_left);
        nghttp2_nv headers[] = {
            HEADER(":method", "POST"),  HEADER(":path", attempt->writes ? "/kv.Kv/Set" : "/kv.Kv/Get"),
            HEADER(":scheme", "https"), HEADER(":authority", "localhost"),
            HEADER("te", "trailers"),   HEADER("content-type", "application/grpc"),
            HEADER("grpc-timeout", limit), HEADER("authorization", bearer)};
        nghttp2_data_provider body = {{.fd = attempt->writes}, http_body};
        attempt->stream = nghttp2_submit_request(link->http, 0, headers, 8, &body, (void *)(long)id);
        link->streams += attempt->stream > 0;
    }
}

static int has_free_stream(Link *link) {
    return !link->http ||
           link->streams < nghttp2_session_get_remote_settings(link->http, NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS);
}

// Connections

static void hang_up(Link *link) {
    if (link->state == CLOSED) return;
    SSL_free(link->tls);
    close(link->socket);
    nghttp2_session_del(link->http);
    link->http = 0;
    link->state = link->input_bytes = link->output_bytes = link->streams = 0;
    while (!is_empty(&link->sent)) end_attempt(pop(&link->sent), BROKEN);
}

static void dial(Link *link) {
    struct sockaddr_in address = {AF_INET, htons(ports[link->port++ % port_count]), {htonl(INADDR_LOOPBACK)}};
    link->socket = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
    setsockopt(link->socket, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    connect(link->socket, (void *)&address, sizeof address);
    link->tls = SSL_new(context);
    SSL_set_fd(link->tls, link->socket);
    link->state = HANDSHAKE;
    link->deadline = milliseconds(CLOCK_MONOTONIC) + TIMEOUT_MS;
    epoll_ctl(poller, EPOLL_CTL_ADD, link->socket, &(struct epoll_event){EPOLLIN | EPOLLOUT | EPOLLET, {link}});
}

// A call is encoded only when the socket has room, so none is sent after its timeout.
static void flush(Link *link) {
    while (link->state >= LOGIN) {
        if (!link->output_bytes) {
            while (!is_empty(&link->unsent) && link->output_bytes < 8192 && has_free_stream(link)) {
                add_attempt(link, pop(&link->unsent));
            }
            const uint8_t *bytes;
            ssize_t size;
            while (link->http && link->output_bytes < 8192 &&
                   (size = nghttp2_session_mem_send(link->http, &bytes)) > 0) {
                memcpy(link->output + link->output_bytes, bytes, size);
                link->output_bytes += size;
            }
        }
        if (!link->output_bytes || SSL_write(link->tls, link->output, link->output_bytes) <= 0) return;
        link->output_bytes = 0;
    }
}

// Workers

static void work(Link *link) {
    link->is_busy = 1;
    if (link->state == CLOSED) return dial(link);
    link->deadline = now + TIMEOUT_MS;
    add_command(link);
    flush(link);
}

static void end_work(Link *link, int outcome) {
    outcomes[outcome]++;
    if (outcome >= TIMEOUT) hang_up(link);
    if (outcome != GOOD && link->tries++ < RETRIES) return work(link);
    link->is_busy = 0;
    idle[idle_count++] = link;
    in_flight--;
}

static void begin_call(void) {
    offered++;
    if (kind == POOL && !idle_count) return;
    in_flight++;
    if (kind < POOL) return begin_attempt(0);
    Link *link = idle[--idle_count];
    link->tries = 0;
    work(link);
}

// Replies

static void log_in(Link *link) {
    link->state = kind >= SHARED ? LOGIN : OPEN;
    link->deadline = now + TIMEOUT_MS;
    if (kind == NATIVE) {
        link->output_bytes = sprintf(link->output, "ShardKV\x02");
        add_frame(link, AUTHENTICATE, 0, 0, sprintf(link->output + 24, "\x0a%c%s", (int)strlen(token), token));
    } else if (kind == GRPC) {
        nghttp2_session_callbacks *callbacks;
        nghttp2_session_callbacks_new(&callbacks);
        nghttp2_session_callbacks_set_on_header_callback(callbacks, http_header);
        nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, http_end);
        nghttp2_session_client_new(&link->http, callbacks, link);
        nghttp2_session_callbacks_del(callbacks);
        nghttp2_submit_settings(link->http, 0, 0, 0);
        nghttp2_session_set_local_window_size(link->http, 0, 0, 1 << 24);
    } else {
        link->output_bytes = sprintf(link->output, "*2\r\n$4\r\nAUTH\r\n$%zu\r\n%s\r\n", strlen(token), token);
    }
}

// Returns the size of the first reply, or 0 if it is incomplete.
static int take_reply(Link *link, char *bytes, int available) {
    if (kind == GRPC) return nghttp2_session_mem_recv(link->http, (uint8_t *)bytes, available);
    if (kind == NATIVE) {
        unsigned header[4];
        if (available < 16) return 0;
        memcpy(header, bytes, 16);
        if (available < 16 + header[0]) return 0;
        if (bytes[4] == RESPONSE && header[2]) end_attempt(header[2], bytes[6] ? REFUSED : GOOD);
        return 16 + header[0];
    }
    char *end = memchr(bytes, '\n', available);
    if (!end) return 0;
    int size = end + 1 - bytes + (*bytes == '$' && bytes[1] != '-' ? atoi(bytes + 1) + 2 : 0);
    if (size > available) return 0;
    if (link->state == LOGIN) {
        link->state = OPEN;
        if (kind == POOL) work(link);
    } else if (link->is_busy) {
        end_work(link, *bytes == '-' ? REFUSED : GOOD);
    } else if (!is_empty(&link->sent)) {
        end_attempt(pop(&link->sent), *bytes == '-' ? REFUSED : GOOD);
    }
    return size;
}

static void serve(Link *link) {
    int result = 1;
    if (link->state == CLOSED) return;
    ERR_clear_error();
    if (link->state == HANDSHAKE && (result = SSL_connect(link->tls)) == 1) log_in(link);
    while (result > 0 && (result = SSL_read(link->tls, link->input + link->input_bytes, BUFFER / 2)) > 0) {
        int at = 0, size, available = link->input_bytes + result;
        while (at < available && (size = take_reply(link, link->input + at, available - at)) > 0) {
            if (link->state < LOGIN) return;
            at += size;
        }
        memmove(link->input, link->input + at, link->input_bytes = available - at);
    }
    int error = SSL_get_error(link->tls, result);
    if (error == SSL_ERROR_WANT_READ || error == SSL_ERROR_WANT_WRITE) return flush(link);
    link->is_busy ? end_work(link, BROKEN) : hang_up(link);
}

static void check_times(void) {
    for (; oldest != next; oldest++) {
        Attempt *attempt = &attempts[oldest % RING];
        if (!attempt->is_open) continue;
        if (attempt->began + TIMEOUT_MS > now) break;
        end_attempt(oldest, TIMEOUT);
        nghttp2_session *http = attempt->link->http;
        if (http && attempt->stream > 0 &&
            nghttp2_session_get_stream_user_data(http, attempt->stream) == (void *)(long)oldest) {
            nghttp2_submit_rst_stream(http, 0, attempt->stream, NGHTTP2_CANCEL);
        }
    }
    while (!is_empty(&backoffs) && attempts[backoffs.items[backoffs.head % RING] % RING].began + BACKOFF_MS <= now) {
        begin_attempt(attempts[pop(&backoffs) % RING].tries + 1);
    }
    for (Link *link = links; link < links + link_count; link++) {
        if (link->is_busy && link->deadline <= now) end_work(link, TIMEOUT);
        if (kind < POOL) link->state == CLOSED ? dial(link) : flush(link);
    }
}

static void report(void) {
    printf("{\"offered\":%ld,\"good\":%ld,\"refused\":%ld,\"timeouts\":%ld,\"broken\":%ld,\"late\":%ld}\n", offered,
           outcomes[GOOD], outcomes[REFUSED], outcomes[TIMEOUT], outcomes[BROKEN], late);
    fflush(stdout);
    memset(outcomes, 0, sizeof outcomes);
    offered = late = 0;
}

static int take_arguments(int count, char **arguments) {
    char *kinds[] = {"native", "grpc", "shared", "pool"};
    port_count = count - 3;
    if (port_count < 1 || port_count > MOST_PORTS) return 0;
    while (kind <= POOL && strcmp(kinds[kind], arguments[1])) kind++;
    link_count = atoi(arguments[2]);
    for (int index = 0; index < port_count; index++) ports[index] = atoi(arguments[3 + index]);
    token = getenv("SHARDKV_TOKEN");
    return kind <= POOL && link_count > 0 && token && strlen(token) < 128;
}

int main(int count, char **arguments) {
    if (!take_arguments(count, arguments)) {
        fputs("usage: SHARDKV_TOKEN=… open-load native|grpc|shared|pool CONNECTIONS PORT…\n", stderr);
        return 2;
    }
    memset(value, 'v', VALUE_BYTES);
    signal(SIGPIPE, SIG_IGN);
    srand(getpid());
    context = SSL_CTX_new(TLS_client_method());
    SSL_CTX_set_read_ahead(context, 1);
    if (kind == GRPC) SSL_CTX_set_alpn_protos(context, (uint8_t *)"\x02h2", 3);
    links = calloc(link_count, sizeof *links);
    idle = calloc(link_count, sizeof *idle);
    for (; idle_count < link_count; idle_count++) {
        links[idle_count] = (Link){.port = idle_count, .input = malloc(BUFFER), .output = malloc(BUFFER)};
        idle[idle_count] = &links[idle_count];
    }
    poller = epoll_create1(0);
    epoll_ctl(poller, EPOLL_CTL_ADD, 0, &(struct epoll_event){EPOLLIN});
    long before = milliseconds(CLOCK_MONOTONIC), report_at = before + 1000, owed = 0;
    wall_offset = milliseconds(CLOCK_REALTIME) - before;
    for (;; before = now) {
        static struct epoll_event events[4096];
        poll(0, 0, 2);  // Unlike usleep, this follows slow_time.c.
        int ready = epoll_wait(poller, events, 4096, 0);
        for (int i = 0; i < ready; i++) {
            char line[32] = "";
            now = milliseconds(CLOCK_MONOTONIC);
            if (events[i].data.ptr) serve(events[i].data.ptr);
            else if (read(0, line, 31) > 0) rate = atol(line);
            else return 0;
        }
        now = milliseconds(CLOCK_MONOTONIC);
        for (owed += rate > 0 ? rate * (now - before) : 0; owed >= 1000; owed -= 1000) begin_call();
        for (int missing = -rate - in_flight; missing > 0; missing--) begin_call();
        check_times();
        for (; now >= report_at; report_at += 1000) report();
    }
}
