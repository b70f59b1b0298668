// The lower bound: a server that does nothing but receive and send what a key-value server would. A request is a kv
// frame whose auxiliary word says how many payload bytes its reply has. One thread, one epoll, one recv and one send a
// pass. With a second port it also speaks TLS there, which shows what OpenSSL alone costs.
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <openssl/ssl.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#include "bytes.h"
#include "connection.h"

enum { SHARED_BYTES = 1 << 20, EVENTS = 256, FRAME_RESPONSE = 3 };

static int epoll;
static Connection plain_listener, secure_listener;
static SSL_CTX *context;
static uint8_t input[2 * SHARED_BYTES];
static const uint8_t payload[SHARED_BYTES];

static void hang_up(Connection *connection) {
    SSL_free(connection->tls);
    close(connection->socket);
    free(connection->output.bytes);
    free(connection->partial.bytes);
    free(connection);
}

static void send_waiting(Connection *connection) {
    if (!connection_flush(connection)) return;
    bool wants_write = connection->output.start < connection->output.end;
    if (wants_write == connection->wants_write) return;
    connection->wants_write = wants_write;
    // While its replies queue, a connection is not read from.
    struct epoll_event event = { .events = wants_write ? EPOLLOUT : EPOLLIN, .data.ptr = connection };
    epoll_ctl(epoll, EPOLL_CTL_MOD, connection->socket, &event);
}

static void answer(Connection *connection, const uint8_t *request) {
    uint32_t reply_bytes = load32(request + 12);
    uint8_t *reply = buffer_reserve(&connection->output, FRAME_HEADER_BYTES + reply_bytes);
    store32(reply, reply_bytes);
    store32(reply + 4, FRAME_RESPONSE);
    store32(reply + 8, load32(request + 8));
    store32(reply + 12, 0);
    memcpy(reply + FRAME_HEADER_BYTES, payload, reply_bytes);
    connection->output.end += FRAME_HEADER_BYTES + reply_bytes;
}

/// Returns false when the connection has ended.
static bool receive(Connection *connection) {
    Buffer *partial = &connection->partial;
    size_t kept = partial->end;
    if (kept > 0) memcpy(input, partial->bytes, kept);
    partial->end = 0;
    ptrdiff_t received = connection_receive(connection, input + kept, SHARED_BYTES);
    if (received < 0) return false;
    size_t end = kept + (size_t)received, start = 0;
    while (end - start >= FRAME_HEADER_BYTES) {
        size_t frame_bytes = FRAME_HEADER_BYTES + (size_t)load32(input + start);
        if (frame_bytes > SHARED_BYTES || load32(input + start + 12) > SHARED_BYTES) return false;
        if (frame_bytes > end - start) break;
        answer(connection, input + start);
        start += frame_bytes;
    }
    if (start < end) {
        memcpy(buffer_reserve(partial, end - start), input + start, end - start);
        partial->end = end - start;
    }
    send_waiting(connection);
    return received == 0 || !connection_has_buffered(connection) || receive(connection);
}

static void accept_all(const Connection *listener) {
    for (int descriptor; (descriptor = accept4(listener->socket, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC)) >= 0;) {
        Connection *connection = calloc(1, sizeof *connection);
        if (connection == NULL) exit(2);
        connection->socket = descriptor;
        if (listener == &secure_listener) {
            connection->tls = SSL_new(context);
            if (connection->tls == NULL || SSL_set_fd(connection->tls, descriptor) != 1) exit(2);
            SSL_set_accept_state(connection->tls);
        }
        setsockopt(descriptor, IPPROTO_TCP, TCP_NODELAY, &(int){ 1 }, sizeof(int));
        struct epoll_event event = { .events = EPOLLIN, .data.ptr = connection };
        epoll_ctl(epoll, EPOLL_CTL_ADD, descriptor, &event);
    }
}

static void listen_at(Connection *listener, const char *port) {
    struct sockaddr_in address = { .sin_family = AF_INET, .sin_port = htons((uint16_t)atoi(port)),
                                   .sin_addr.s_addr = htonl(INADDR_LOOPBACK) };
    listener->socket = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    setsockopt(listener->socket, SOL_SOCKET, SO_REUSEADDR, &(int){ 1 }, sizeof(int));
    if (bind(listener->socket, (struct sockaddr *)&address, sizeof address) < 0 || listen(listener->socket, 1024) < 0) {
        perror("echo-server");
        exit(2);
    }
    struct epoll_event event = { .events = EPOLLIN, .data.ptr = listener };
    epoll_ctl(epoll, EPOLL_CTL_ADD, listener->socket, &event);
}

/// OpenSSL at its cheapest: the shortest key, buffers that stay, and one system call for a record.
static void load_certificate(const char *certificate, const char *key) {
    context = SSL_CTX_new(TLS_server_method());
    if (SSL_CTX_use_certificate_chain_file(context, certificate) != 1
        || SSL_CTX_use_PrivateKey_file(context, key, SSL_FILETYPE_PEM) != 1) {
        fprintf(stderr, "echo-server: cannot use %s with %s\n", certificate, key);
        exit(2);
    }
    SSL_CTX_set_ciphersuites(context, "TLS_AES_128_GCM_SHA256");
    SSL_CTX_set_mode(context, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
    SSL_CTX_set_read_ahead(context, 1);
    signal(SIGPIPE, SIG_IGN);
}

int main(int count, char **arguments) {
    bool has_tls = count == 7 && strcmp(arguments[3], "--tls") == 0;
    if ((count != 3 && !has_tls) || strcmp(arguments[1], "--port") != 0 || atoi(arguments[2]) <= 0) {
        fputs("usage: echo-server --port N [--tls PORT CERTIFICATE KEY]\n", stderr);
        return 2;
    }
    struct rlimit limit;
    getrlimit(RLIMIT_NOFILE, &limit);
    limit.rlim_cur = limit.rlim_max;
    setrlimit(RLIMIT_NOFILE, &limit);
    epoll = epoll_create1(EPOLL_CLOEXEC);
    if (has_tls) {
        load_certificate(arguments[5], arguments[6]);
        listen_at(&secure_listener, arguments[4]);
    }
    listen_at(&plain_listener, arguments[2]);
    for (;;) {
        struct epoll_event events[EVENTS];
        int ready = epoll_wait(epoll, events, EVENTS, -1);
        for (int index = 0; index < ready; index++) {
            Connection *connection = events[index].data.ptr;
            if (connection == &plain_listener || connection == &secure_listener) accept_all(connection);
            else if (events[index].events & EPOLLOUT) send_waiting(connection);
            else if (!receive(connection)) hang_up(connection);
        }
    }
}
