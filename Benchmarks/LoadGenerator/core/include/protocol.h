// What the generator says to a server, and how it reads the answers: one Protocol for each peer.
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/// A Touch returns the value too. A lock's owner is its key.
typedef enum {
    OPERATION_GET, OPERATION_SET, OPERATION_DELETE, OPERATION_INCREMENT, OPERATION_TOUCH, OPERATION_LOCK,
    OPERATION_UNLOCK,
} Operation;

/// The command that follows each write to Valkey: none, or WAIT for two replicas.
typedef enum { WAIT_NONE, WAIT_REPLICAS } Wait;

/// Names a write: CallId of kv.proto.
typedef struct {
    uint64_t client, number, first_open, began_milliseconds, lane;
} CallId;

typedef struct {
    Operation operation;
    /// Comes back in the reply, where the protocol has such a thing.
    uint32_t id;
    uint64_t key;
    uint32_t value_bytes;
    CallId call;
} Request;

/// The settings that all requests of a run share.
typedef struct {
    const uint8_t *pattern;
    /// 0 = never expires.
    uint64_t ttl_milliseconds;
    /// A key lives up to so much longer, each its own time.
    uint64_t ttl_spread_milliseconds;
    /// The slack of a Touch. A Set adds it to its time to live, as a renewal would.
    uint64_t slack_milliseconds;
    /// The view that writes name; 0 = none, so that any replica takes them to the primary.
    uint64_t view;
    Wait wait;
} RequestContext;

typedef enum {
    REPLY_VALUE,
    /// A write was carried out; from our own server also: a Get found nothing (no payload says both).
    REPLY_DONE,
    REPLY_MISSING,
    /// The shard has not executed the write, because its call began too early.
    REPLY_TOO_OLD,
    /// Answers no request.
    REPLY_NOTICE,
    REPLY_ERROR,
} ReplyKind;

typedef struct {
    ReplyKind kind;
    uint32_t id;
    /// The value, or what an error says. Points into the input.
    const uint8_t *bytes;
    size_t count;
    /// REPLY_TOO_OLD: the server's clock, and the time after which calls must begin.
    uint64_t server_milliseconds, floor_milliseconds;
} Reply;

typedef struct {
    const char *name;
    /// The bytes that a client sends first.
    const uint8_t *preface;
    size_t preface_bytes;
    /// Replies carry the request's id and may come in any order; otherwise they come in the requests' order.
    bool has_ids;
    /// Writes one request, of at most `value_bytes` + MAX_REQUEST_OVERHEAD bytes; returns its length.
    size_t (*encode)(RequestContext *context, const Request *request, uint8_t *bytes);
    /// Reads one reply; returns its length, 0 if it is incomplete, -1 if it is none.
    ptrdiff_t (*decode)(const uint8_t *bytes, size_t count, Reply *reply);
    /// Writes the request that shows a token, of at most the token's length + MAX_REQUEST_OVERHEAD bytes; returns its
    /// length. NULL = the protocol has none.
    size_t (*encode_token)(const char *token, uint8_t *bytes);
} Protocol;

enum { MAX_REQUEST_OVERHEAD = 256, FRAME_HEADER_BYTES = 16 };

extern const Protocol protocol_kv, protocol_resp, protocol_etcd;

/// NULL if there is none of that name.
const Protocol *protocol_named(const char *name);

/// How many commands follow a RESP request's first one. Each has a reply of its own.
uint8_t resp_extra_commands(const RequestContext *context, Operation operation);
