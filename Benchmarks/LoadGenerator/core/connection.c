#include "connection.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <openssl/ssl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "clock.h"

uint8_t *buffer_reserve(Buffer *buffer, size_t count) {
    if (buffer->start > 0 && (buffer->start == buffer->end || buffer->capacity - buffer->end < count)) {
        memmove(buffer->bytes, buffer->bytes + buffer->start, buffer->end - buffer->start);
        buffer->end -= buffer->start;
        buffer->start = 0;
    }
    if (buffer->capacity - buffer->end < count) {
        buffer->capacity = 2 * buffer->capacity > buffer->end + count ? 2 * buffer->capacity : buffer->end + count;
        buffer->bytes = realloc(buffer->bytes, buffer->capacity);
        if (buffer->bytes == NULL) {
            fputs("load-generator: out of memory\n", stderr);
            exit(2);
        }
    }
    return buffer->bytes + buffer->end;
}

static bool parse_address(const char *host, uint16_t port, struct sockaddr_in *address) {
    *address = (struct sockaddr_in){ .sin_family = AF_INET, .sin_port = htons(port) };
    return inet_pton(AF_INET, host, &address->sin_addr) == 1;
}

int connect_to(const char *host, uint16_t port) {
    struct sockaddr_in address;
    if (!parse_address(host, port, &address)) return -1;
    int descriptor = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (descriptor < 0) return -1;
    if (connect(descriptor, (struct sockaddr *)&address, sizeof address) < 0) {
        close(descriptor);
        return -1;
    }
    setsockopt(descriptor, IPPROTO_TCP, TCP_NODELAY, &(int){ 1 }, sizeof(int));
    return descriptor;
}

static SSL *shake_hands(int socket) {
    static SSL_CTX *context;
    if (context == NULL) context = SSL_CTX_new(TLS_client_method());
    SSL *tls = SSL_new(context);
    if (tls == NULL || SSL_set_fd(tls, socket) != 1 || SSL_connect(tls) != 1) {
        fputs("load-generator: the TLS handshake failed\n", stderr);
        exit(2);
    }
    SSL_set_mode(tls, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
    // One system call for a record, not one for its header and one for the rest.
    SSL_set_read_ahead(tls, 1);
    return tls;
}

/// Sends the output of a blocking connection, which ends with one request; true if the reply is no error.
static bool is_answered(Connection *connection, const Protocol *protocol) {
    if (!connection_flush(connection)) return false;
    uint8_t input[4096];
    Reply reply = { .kind = REPLY_NOTICE };
    for (size_t start = 0, end = 0; reply.kind == REPLY_NOTICE;) {
        ptrdiff_t taken = protocol->decode(input + start, end - start, &reply);
        if (taken < 0) return false;
        start += (size_t)taken;
        if (taken > 0) continue;
        ptrdiff_t received = connection_receive(connection, input + end, sizeof input - end);
        if (received <= 0) return false;
        end += (size_t)received;
    }
    return reply.kind != REPLY_ERROR;
}

static void queue_preface(Connection *connection, const Protocol *protocol) {
    if (protocol->preface_bytes == 0) return;
    memcpy(buffer_reserve(&connection->output, protocol->preface_bytes), protocol->preface, protocol->preface_bytes);
    connection->output.end += protocol->preface_bytes;
}

static void authenticate(Connection *connection, const Protocol *protocol, const char *token) {
    uint8_t *bytes = buffer_reserve(&connection->output, strlen(token) + MAX_REQUEST_OVERHEAD);
    connection->output.end += protocol->encode_token(token, bytes);
    if (is_answered(connection, protocol)) return;
    fputs("load-generator: the server has refused the token\n", stderr);
    exit(2);
}

Connection connection_open(const Options *options, uint16_t port) {
    Connection connection = { .socket = connect_to(options->host, port) };
    if (connection.socket < 0) {
        fprintf(stderr, "load-generator: connecting to %s:%d: %s\n", options->host, port, strerror(errno));
        exit(2);
    }
    if (options->uses_tls) connection.tls = shake_hands(connection.socket);
    queue_preface(&connection, options->protocol);
    if (options->token != NULL) authenticate(&connection, options->protocol, options->token);
    fcntl(connection.socket, F_SETFL, O_NONBLOCK);
    // In the open loop, what the server is behind by waits in the ring: a second's worth, within reason.
    uint32_t needed = options->depth;
    if (options->rate > 0) needed = (uint32_t)(options->rate / options->connections) + 64;
    uint32_t size = 1;
    while (size < needed && size < 1 << 16) size *= 2;
    connection.ring = calloc(size, sizeof(Waiting));
    connection.ring_mask = size - 1;
    if (connection.ring == NULL) exit(2);
    return connection;
}

bool connection_flush(Connection *connection) {
    Buffer *output = &connection->output;
    while (output->start < output->end) {
        const uint8_t *bytes = output->bytes + output->start;
        size_t count = output->end - output->start;
        SSL *tls = connection->tls;
        ssize_t sent = tls ? SSL_write(tls, bytes, (int)count) : send(connection->socket, bytes, count, MSG_NOSIGNAL);
        if (tls && sent <= 0) return SSL_get_error(tls, (int)sent) == SSL_ERROR_WANT_WRITE;
        if (sent < 0) return errno == EAGAIN || errno == EINTR;
        output->start += (size_t)sent;
    }
    return true;
}

ptrdiff_t connection_receive(Connection *connection, uint8_t *bytes, size_t room) {
    if (connection->tls != NULL) {
        int count = SSL_read(connection->tls, bytes, (int)room);
        return count > 0 ? count : SSL_get_error(connection->tls, count) == SSL_ERROR_WANT_READ ? 0 : -1;
    }
    ssize_t count = recv(connection->socket, bytes, room, 0);
    return count > 0 ? count : count < 0 && (errno == EAGAIN || errno == EINTR) ? 0 : -1;
}

bool connection_has_buffered(const Connection *connection) {
    return connection->tls != NULL && SSL_has_pending(connection->tls);
}

/// One Get over a connection of its own; true if the answer is no error.
static bool server_answers(const Options *options) {
    Connection connection = { .socket = connect_to(options->host, options->port) };
    if (connection.socket < 0) return false;
    setsockopt(connection.socket, SOL_SOCKET, SO_RCVTIMEO, &(struct timeval){ .tv_sec = 1 }, sizeof(struct timeval));
    queue_preface(&connection, options->protocol);
    uint8_t *bytes = buffer_reserve(&connection.output, MAX_REQUEST_OVERHEAD);
    connection.output.end += options->protocol->encode(&(RequestContext){ 0 }, &(Request){ .value_bytes = 32 }, bytes);
    bool answers = is_answered(&connection, options->protocol);
    close(connection.socket);
    free(connection.output.bytes);
    return answers;
}

bool wait_for_server(const Options *options, double seconds) {
    uint64_t end = nanoseconds() + (uint64_t)(seconds * 1e9);
    while (!server_answers(options)) {
        if (nanoseconds() > end) return false;
        usleep(10000);
    }
    return true;
}
