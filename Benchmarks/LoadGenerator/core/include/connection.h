// One connection: its socket, the bytes on their way in and out, and the requests that wait for a reply.
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "options.h"

typedef struct {
    uint8_t *bytes;
    size_t start, end, capacity;
} Buffer;

/// Room for `count` more bytes at the end.
uint8_t *buffer_reserve(Buffer *buffer, size_t count);

/// A client's calls to one shard.
typedef struct {
    /// How many calls have begun, and how many of the first ones have all ended.
    uint64_t begun, closed;
    /// What the last refusal said: how far the server's clock is ahead, modulo 2^64, and the shard's cutoff.
    uint64_t clock_offset, cutoff;
} CallSeries;

typedef struct {
    /// When it was sent (closed loop) or due (open loop), in monotonic nanoseconds.
    uint64_t started;
    uint64_t key;
    /// Only a write uses this.
    CallSeries *series;
    uint64_t call_number, lane;
    uint32_t value_bytes;
    uint8_t operation;
    /// RESP: how many replies follow the one with the result.
    uint8_t extra_replies;
    bool is_waiting, has_result;
} Waiting;

typedef struct {
    int socket;
    /// NULL = plain.
    struct ssl_st *tls;
    /// A request's place in `ring` is its number modulo the ring's size, a power of two.
    Waiting *ring;
    uint32_t ring_mask;
    /// The number of the next request, and of the oldest without a reply.
    uint32_t next, oldest;
    /// The random number in its call ids, and a series for each shard.
    uint64_t client;
    CallSeries *series;
    bool wants_write;
    /// Bytes not sent yet, and the incomplete reply at the input's end.
    Buffer output, partial;
} Connection;

/// Connects, queues the protocol's preface, and shows the token. Exits with status 2 on failure.
Connection connection_open(const Options *options, uint16_t port);

/// Takes what has arrived; returns its length, or -1 if the connection has ended.
ptrdiff_t connection_receive(Connection *connection, uint8_t *bytes, size_t room);

/// TLS has read more from the socket than it has returned: epoll does not report that.
bool connection_has_buffered(const Connection *connection);

/// Sends what the socket takes; false on an error.
bool connection_flush(Connection *connection);

/// A TCP connection, blocking; -1 on failure.
int connect_to(const char *host, uint16_t port);

/// Waits until the server answers a request without an error; false after `seconds`.
bool wait_for_server(const Options *options, double seconds);
