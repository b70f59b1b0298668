// Passes connections on to ports of 127.0.0.1, and holds all bytes back for a time in each direction: the distance
// between zones. A send may block, so it suits only loads whose messages fit into the sockets' buffers.
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <unistd.h>

#include "clock.h"
#include "connection.h"

enum { PIECE_BYTES = 1 << 16, EVENTS = 64 };

/// A listener, or one of the two sockets of a connection.
typedef struct End {
    int socket;
    /// For a listener, the port to which its connections are relayed.
    uint16_t target;
    struct End *other;
    /// Its peer has been told that nothing more comes.
    bool is_shut;
} End;

/// Bytes on their way. A piece without bytes ends its direction.
typedef struct Piece {
    struct Piece *next;
    uint64_t due;
    End *sink;
    size_t count;
    uint8_t bytes[];
} Piece;

static int epoll;
/// All pieces have the same delay, so this queue is in the order of their times.
static Piece *first, **last = &first;

static void *allocate(size_t bytes) {
    void *memory = calloc(1, bytes);
    if (memory == NULL) exit(2);
    return memory;
}

static End *watch(int socket) {
    End *end = allocate(sizeof *end);
    end->socket = socket;
    epoll_ctl(epoll, EPOLL_CTL_ADD, socket, &(struct epoll_event){ .events = EPOLLIN, .data.ptr = end });
    return end;
}

static void listen_at(const char *port, const char *target) {
    struct sockaddr_in address = { .sin_family = AF_INET, .sin_port = htons((uint16_t)atoi(port)),
                                   .sin_addr.s_addr = htonl(INADDR_LOOPBACK) };
    int listener = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
    setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &(int){ 1 }, sizeof(int));
    if (bind(listener, (struct sockaddr *)&address, sizeof address) < 0 || listen(listener, 64) < 0) {
        perror("delay-relay");
        exit(2);
    }
    watch(listener)->target = (uint16_t)atoi(target);
}

static void accept_one(const End *listener) {
    int client = accept(listener->socket, NULL, NULL);
    if (client < 0) return;
    int server = connect_to("127.0.0.1", listener->target);
    if (server < 0) return (void)close(client);
    setsockopt(client, IPPROTO_TCP, TCP_NODELAY, &(int){ 1 }, sizeof(int));
    End *near = watch(client), *far = watch(server);
    near->other = far, far->other = near;
}

static void receive(End *source, uint64_t due) {
    static uint8_t input[PIECE_BYTES];
    ssize_t received = recv(source->socket, input, sizeof input, 0);
    size_t count = received > 0 ? (size_t)received : 0;
    if (count == 0) epoll_ctl(epoll, EPOLL_CTL_DEL, source->socket, NULL);
    Piece *piece = allocate(sizeof *piece + count);
    piece->due = due, piece->sink = source->other, piece->count = count;
    memcpy(piece->bytes, input, count);
    *last = piece;
    last = &piece->next;
}

static void deliver_first(void) {
    Piece *piece = first;
    End *sink = piece->sink, *source = sink->other;
    if ((first = piece->next) == NULL) last = &first;
    if (piece->count > 0) {
        send(sink->socket, piece->bytes, piece->count, MSG_NOSIGNAL);
    } else if (source->is_shut) {
        close(sink->socket), close(source->socket);
        free(sink), free(source);
    } else {
        shutdown(sink->socket, SHUT_WR);
        sink->is_shut = true;
    }
    free(piece);
}

int main(int count, char **arguments) {
    if (count < 4 || count % 2 != 0) {
        fputs("usage: delay-relay MICROSECONDS PORT TARGET-PORT [PORT TARGET-PORT …]\n", stderr);
        return 2;
    }
    uint64_t delay = 1000 * strtoull(arguments[1], NULL, 10);
    prctl(PR_SET_TIMERSLACK, 1);
    epoll = epoll_create1(0);
    for (int index = 2; index < count; index += 2) listen_at(arguments[index], arguments[index + 1]);
    for (;;) {
        uint64_t now;
        while (now = nanoseconds(), first != NULL && first->due <= now) deliver_first();
        uint64_t wait = first == NULL ? 0 : first->due - now;
        struct timespec time = { .tv_sec = (time_t)(wait / 1000000000), .tv_nsec = (long)(wait % 1000000000) };
        struct epoll_event events[EVENTS];
        int ready = epoll_pwait2(epoll, events, EVENTS, first == NULL ? NULL : &time, NULL);
        uint64_t due = nanoseconds() + delay;
        for (int index = 0; index < ready; index++) {
            End *end = events[index].data.ptr;
            if (end->other == NULL) accept_one(end);
            else receive(end, due);
        }
    }
}
