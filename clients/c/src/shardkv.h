/* ShardKV's client for C: the stubs that protoc-c generates, connected to a cluster.
 *
 *     shardkv_client *client = shardkv_open(NULL, error, sizeof(error));     reads SHARDKV_URL and the other variables
 *     kv__kv__get(shardkv_service(client), &request, on_reply, &data);       begins a call, returns at once
 *     shardkv_wait(client);                                                  runs closures until all calls ended
 *
 * THE CLOSURE of every call runs exactly once: with the response, or with NULL if the call failed. What happened is
 * then in `shardkv_last_status(client)`. The response and the status hold until the closure returns; after
 * `shardkv_wait` the status of the call that ended last is still there. A closure may begin and cancel calls; it must
 * not call shardkv_wait, shardkv_process or shardkv_close. Closures run within those, never within a stub (but see
 * `shardkv_service`). Concurrent calls take effect in any order.
 *
 * RETRIES: the client talks to one node, which routes each request. If that node fails, the client moves to the next
 * address, and retries its calls until their timeout. It gives each write a call id unless the write has an id, so
 * a write takes effect once. A failed write may have taken effect only if its code is SHARDKV_UNKNOWN.
 *
 * THREADS: a client belongs to one thread at a time; the library has no other state, so clients are independent of
 * each other. Nothing here locks, and nothing here raises SIGPIPE.
 */
#ifndef SHARDKV_H
#define SHARDKV_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "kv.pb-c.h"

#ifdef __cplusplus
extern "C" {
#endif
#pragma GCC visibility push(default)

typedef struct shardkv_client shardkv_client;

/* The canonical gRPC status codes. */
typedef enum {
    SHARDKV_OK = 0,
    SHARDKV_CANCELLED = 1,
    SHARDKV_UNKNOWN = 2,
    SHARDKV_INVALID_ARGUMENT = 3,
    SHARDKV_DEADLINE_EXCEEDED = 4,
    SHARDKV_NOT_FOUND = 5,
    SHARDKV_ALREADY_EXISTS = 6,
    SHARDKV_PERMISSION_DENIED = 7,
    SHARDKV_RESOURCE_EXHAUSTED = 8,
    SHARDKV_FAILED_PRECONDITION = 9,
    SHARDKV_ABORTED = 10,
    SHARDKV_OUT_OF_RANGE = 11,
    SHARDKV_UNIMPLEMENTED = 12,
    SHARDKV_INTERNAL = 13,
    SHARDKV_UNAVAILABLE = 14,
    SHARDKV_DATA_LOSS = 15,
    SHARDKV_UNAUTHENTICATED = 16
} shardkv_code;

/* Why, where the code alone does not say what to do. proto/PROTOCOL.md tells what a client does about each. */
typedef enum {
    SHARDKV_REASON_NONE = 0,
    SHARDKV_REASON_WRONG_VIEW = 1,
    SHARDKV_REASON_NOT_READY = 2,
    /* The shard may have forgotten the write's id: all its replicas restarted, or this machine's clock is behind. */
    SHARDKV_REASON_TOO_OLD = 3,
    /* The call failed after its request began to leave, so it may have been executed. Made by this library, and by
     * servers for a write whose outcome they can't find out. */
    SHARDKV_REASON_INDETERMINATE = 5,
    SHARDKV_REASON_NOT_HOSTED = 6,
    SHARDKV_REASON_MEMORY_FULL = 8,
    SHARDKV_REASON_DRAINING = 9,
    SHARDKV_REASON_TOO_LARGE = 10,
    SHARDKV_REASON_OVERLOADED = 11,
    SHARDKV_REASON_STALE_PAGE = 12,
    /* No process listens at the node's address. Made by clients. */
    SHARDKV_REASON_REFUSED = 13,
    /* The address leads to another node, or to another cluster. Made by clients. */
    SHARDKV_REASON_WRONG_PEER = 14,
    /* The time in the caller's request_id is ahead of the cluster's clock. */
    SHARDKV_REASON_WRONG_CLOCK = 15,
    /* Another request had the same id. */
    SHARDKV_REASON_ID_REUSED = 16,
    /* The call treats a sharded Redis database as unsharded, as the key {db0}:cart does. No attempt has written. */
    SHARDKV_REASON_SHARDED_DATABASE = 17,
    SHARDKV_REASON_LOCK_IS_HELD = 18,
    /* A condition or a limit has refused a step of a transaction, so nothing was written. */
    SHARDKV_REASON_STEP_REFUSED = 19,
    /* The call names a hash slot of a Redis database that is not sharded. */
    SHARDKV_REASON_UNSHARDED_DATABASE = 20
} shardkv_reason;

/* How a call ended. Numbers that this release does not know became UNKNOWN and NONE. */
typedef struct {
    shardkv_code code;
    shardkv_reason reason;
    /* For people; never NULL, may be empty. */
    const char *message;
    /* Wait as long before asking the same server for the same again; 0 = it said nothing. */
    uint16_t retry_after_ms;
    /* With SHARDKV_REASON_STEP_REFUSED, the operation that has stopped the transaction; otherwise NULL. */
    const Kv__RefusedStep *refused_step;
} shardkv_status;

/* "INVALID_ARGUMENT"; "UNKNOWN" for a number that is no code. */
const char *shardkv_code_name(shardkv_code code);

/* Calls and bytes that may wait on one client; a call beyond them fails with RESOURCE_EXHAUSTED. */
#define SHARDKV_MAX_CALLS 65536
#define SHARDKV_MAX_QUEUED_BYTES ((size_t)256 << 20)

/* How long calls may take unless `shardkv_set_timeout` says otherwise: longer than a failover. */
#define SHARDKV_DEFAULT_TIMEOUT_MS 3000

/* A field that is NULL takes the value of its environment variable. An empty text means none. */
typedef struct {
    /* SHARDKV_URL: "shardkv://HOST:PORT,HOST:PORT,…" with some nodes; by default shardkv://127.0.0.1:9000. */
    const char *url;
    /* SHARDKV_TOKEN, or else the content of SHARDKV_TOKEN_FILE: as `shardkv token` printed it. */
    const char *token;
    /* SHARDKV_TLS_CA: the PEM file of the cluster's CA. It turns TLS on. */
    const char *tls_ca;
    /* SHARDKV_TLS_CERTIFICATE and SHARDKV_TLS_KEY: the PEM files of a client certificate. */
    const char *tls_certificate;
    const char *tls_key;
    /* SHARDKV_TLS_SERVER_NAME: the name in the servers' certificates, if it is not the host in the URL. */
    const char *tls_server_name;
} shardkv_options;

/* Makes a client, which connects at its first call. `options` may be NULL, and is not needed afterwards. Returns NULL
 * for a malformed URL or token, an unusable file or exhausted memory, and writes a message of at most `error_size`
 * bytes. */
shardkv_client *shardkv_open(const shardkv_options *options, char *error, size_t error_size);

/* Cancels the calls under way, runs their closures, and frees the client. NULL is ignored. */
void shardkv_close(shardkv_client *client);

/* What to pass to the stubs `kv__kv__…`. It belongs to the client. The request may be freed when the stub returns.
 * Only if memory is exhausted, the closure runs within the stub. WatchStream, Replicate and Authenticate fail with
 * UNIMPLEMENTED. */
ProtobufCService *shardkv_service(shardkv_client *client);

/* How long each call may take that is begun from now on, with all its attempts; 0 = for ever. The wait_ms of a Lock or
 * a Watch is added. A call that runs out of time ends with the last error other than a timeout, if it had one. */
void shardkv_set_timeout(shardkv_client *client, uint32_t milliseconds);

/* How long the first attempt of such a call may take, beside its wait_ms; 1,000 by default, and at least 1. The time
 * doubles after every second timeout. Raise it for very large values. */
void shardkv_set_attempt_timeout(shardkv_client *client, uint32_t milliseconds);

/* The number of the call that was begun last. Numbers come again after 2^32 calls. */
uint32_t shardkv_last_call(const shardkv_client *client);

/* Gives up a call: its closure will run with CANCELLED, or UNKNOWN for a write that was sent. Returns false if the
 * call has ended already. */
bool shardkv_cancel(shardkv_client *client, uint32_t call);

/* How the call ended whose closure runs, or ran last. */
const shardkv_status *shardkv_last_status(const shardkv_client *client);

/* Calls whose closures have not run yet. */
size_t shardkv_pending(const shardkv_client *client);

/* What the current node said about itself; NULL until it has. Valid until shardkv_wait or shardkv_process. */
const Kv__Hello *shardkv_hello(const shardkv_client *client);

/* BLOCKING USE: runs the client until no call is under way. */
void shardkv_wait(shardkv_client *client);

/* POLL-DRIVEN USE, in an event loop of the caller's: before each poll ask for the descriptor (-1 = none), the events to
 * wait for (POLLIN, POLLOUT of poll.h) and for how long at most (-1 = for ever). Afterwards call shardkv_process, which
 * blocks only to resolve a host name. Events are level-triggered. A new connection may get the number of the old
 * descriptor, so with epoll register it anew each time. */
int shardkv_fd(const shardkv_client *client);
short shardkv_events(const shardkv_client *client);
int shardkv_timeout_ms(const shardkv_client *client);
void shardkv_process(shardkv_client *client);

#pragma GCC visibility pop
#ifdef __cplusplus
}
#endif

#endif
