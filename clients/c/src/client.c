/* Retries. Each call of a stub is an operation, and each of its attempts is a call of the channel's session. */
#include <assert.h>
#include <limits.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/queue.h>
#include <time.h>
#include <unistd.h>

#include "channel.h"
#include "request.h"

enum {
    DEFAULT_ATTEMPT_MS = 1000,
    FIRST_BACKOFF_MS = 10,
    MAX_BACKOFF_MS = 100,
    MAX_DEADLINE_MARGIN_MS = 100,
    /* A failed attempt makes the client leave its node, unless the node has served a call within this time. So one
     * unavailable shard does not disturb the calls to the others. */
    NODE_GRACE_MS = 500
};

typedef struct operation {
    TAILQ_ENTRY(operation) link;
    shardkv_client *client;
    uint32_t number;
    unsigned method;
    ProtobufCMessage *request;
    ProtobufCClosure closure;
    void *closure_data;
    /* On the monotonic clock: the next attempt, the end of a Lock's or Watch's wait, and the end of all attempts. */
    int64_t due_ms, wait_end_ms, deadline_ms;
    /* A later retry might get no answer in time, which would turn a clear refusal into an unknown outcome. */
    int64_t last_retry_ms;
    /* The limit of the previous backoff; 0 before the first retry. */
    int64_t backoff_ms;
    /* The session's id of the attempt in flight. */
    uint32_t attempt;
    int64_t attempt_ms;
    unsigned timeouts;
    /* It is a write, and an attempt may have taken effect. */
    bool is_in_doubt;
    /* It is a write whose id this library has made. */
    bool has_own_id;
    /* Unless OK, the operation ends with this status instead of another attempt. */
    shardkv_status refusal;
    /* What to report at the deadline. */
    shardkv_status last_error;
    char last_message[256];
} operation;

TAILQ_HEAD(operations, operation);

struct shardkv_client {
    /* First, so that the stubs' pointer to it is one to the client. */
    ProtobufCService service;
    channel *channel;
    /* Each operation is in one of them. */
    struct operations waiting, in_flight;
    size_t pending;
    uint32_t last_number;
    uint32_t timeout_ms, attempt_ms;
    /* When the connection was begun, or its node last served a call. */
    int64_t served_ms;
    bool is_processing;
    shardkv_status status;
    char message[1024];
    Kv__RefusedStep refused_step;
};

static const shardkv_status cancelled = {SHARDKV_CANCELLED, .message = "cancelled"};

static int64_t now_ms(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

static int64_t least(int64_t first, int64_t second) { return first < second ? first : second; }

/* Runs the closure of an operation that is in neither list, and frees the operation. */
static void finish(operation *ended, const ProtobufCMessage *response, shardkv_status status) {
    shardkv_client *self = ended->client;
    /* These refusals are the call's result, so they also hold for the attempts without an answer. */
    bool is_final = status.reason == SHARDKV_REASON_STEP_REFUSED || status.reason == SHARDKV_REASON_SHARDED_DATABASE;
    bool has_result = response != NULL || is_final;
    bool is_unknown = !has_result && ended->is_in_doubt && status.code != SHARDKV_UNKNOWN;
    snprintf(self->message, sizeof(self->message), "%s%s", is_unknown ? "outcome unknown: " : "", status.message);
    self->status = is_unknown ? (shardkv_status){SHARDKV_UNKNOWN, .reason = SHARDKV_REASON_INDETERMINATE} : status;
    self->status.message = self->message;
    self->status.refused_step = NULL;
    if (status.reason == SHARDKV_REASON_STEP_REFUSED && status.refused_step != NULL) {
        self->refused_step = *status.refused_step;
        self->refused_step.base.n_unknown_fields = 0;
        self->status.refused_step = &self->refused_step;
    }
    self->pending--;
    ended->closure(response, ended->closure_data);
    protobuf_c_message_free_unpacked(ended->request, NULL);
    free(ended);
}

/* Returns a random time in the upper half of a limit that doubles, or the server's hint if that is longer. */
static int64_t next_backoff_ms(operation *tried, int64_t hint_ms) {
    tried->backoff_ms = tried->backoff_ms == 0 ? FIRST_BACKOFF_MS : least(2 * tried->backoff_ms, MAX_BACKOFF_MS);
    uint8_t jitter;
    if (getentropy(&jitter, sizeof(jitter)) != 0) jitter = 0;
    int64_t wait_ms = tried->backoff_ms - tried->backoff_ms / 2 * jitter / UINT8_MAX;
    return wait_ms > hint_ms ? wait_ms : hint_ms;
}

static bool is_too_late_to_retry(const operation *due, int64_t now) {
    return now > due->last_retry_ms && due->backoff_ms > 0 && !due->is_in_doubt && request_is_write(due->request);
}

static void end_attempt(const ProtobufCMessage *response, void *data) {
    operation *tried = data;
    shardkv_client *self = tried->client;
    session *connection = channel_session(self->channel);
    shardkv_status status = connection->status;
    int64_t now = now_ms();
    TAILQ_REMOVE(&self->in_flight, tried, link);
    if (response != NULL) self->served_ms = now;
    if (status.reason == SHARDKV_REASON_INDETERMINATE && request_is_write(tried->request)) tried->is_in_doubt = true;
    /* A hung node can cost two timeouts: as the primary, and as the next address. More suggest a slow link. */
    if (status.code == SHARDKV_DEADLINE_EXCEEDED && ++tried->timeouts % 2 == 0) tried->attempt_ms *= 2;

    bool is_unserved = status.code == SHARDKV_UNAVAILABLE || status.code == SHARDKV_DEADLINE_EXCEEDED;
    if (is_unserved && now - self->served_ms >= NODE_GRACE_MS) channel_leave(self->channel);
    /* With the code UNKNOWN, this reason does not rule out that a forwarding node has written. */
    bool is_too_old = status.code == SHARDKV_FAILED_PRECONDITION && status.reason == SHARDKV_REASON_TOO_OLD;
    bool may_renew_id = is_too_old && tried->has_own_id && !tried->is_in_doubt;
    bool has_new_id = may_renew_id && request_renew_id(tried->request, connection->details);
    if (!is_unserved && !has_new_id && status.reason != SHARDKV_REASON_OVERLOADED) {
        finish(tried, response, status);
        return;
    }
    /* A timeout says less than the error before it. */
    if (status.code != SHARDKV_DEADLINE_EXCEEDED) {
        snprintf(tried->last_message, sizeof(tried->last_message), "%s", status.message);
        tried->last_error = status;
        tried->last_error.message = tried->last_message;
        tried->last_error.refused_step = NULL;
    }
    tried->due_ms = least(now + next_backoff_ms(tried, status.retry_after_ms), tried->deadline_ms);
    TAILQ_INSERT_TAIL(&self->waiting, tried, link);
}

static void begin_attempt(shardkv_client *self, operation *due) {
    if (channel_connect(self->channel, now_ms())) self->served_ms = now_ms();
    int64_t now = now_ms();
    request_shorten_wait(due->request, due->wait_end_ms - now);
    int64_t timeout = least(request_wait_ms(due->request) + due->attempt_ms, due->deadline_ms - now);
    session *connection = channel_session(self->channel);
    connection->timeout_ms = timeout < 1 ? 1 : (uint32_t)least(timeout, UINT32_MAX);
    TAILQ_INSERT_TAIL(&self->in_flight, due, link);
    if (session_begin(connection, due->method, due->request, end_attempt, due, now)) {
        due->attempt = connection->calls.last_id;
    }
}

/* Why a request cannot be sent; OK = it can. */
static shardkv_status examine(unsigned method, const ProtobufCMessage *request) {
    static const struct {
        const char *method, *remedy;
    } unsupported[] = {
        {"WatchStream", "WatchStream is available only on the gRPC port: repeat Watch with each response's cursor"},
        {"Replicate", "Replicate is for clients that connect to every replica: send the write itself"},
        {"Authenticate", "the client authenticates each connection: give the token to shardkv_open"},
    };
    for (size_t index = 0; index < sizeof(unsupported) / sizeof(*unsupported); index++) {
        if (strcmp(kv__kv__descriptor.methods[method].name, unsupported[index].method) != 0) continue;
        return (shardkv_status){SHARDKV_UNIMPLEMENTED, .message = unsupported[index].remedy};
    }
    if (protobuf_c_message_check(request)) return (shardkv_status){SHARDKV_OK, .message = ""};
    return (shardkv_status){SHARDKV_INVALID_ARGUMENT, .message = "the request is not a valid message"};
}

static void invoke(ProtobufCService *service, unsigned method, const ProtobufCMessage *request,
                   ProtobufCClosure closure, void *data) {
    static const shardkv_status exhausted = {SHARDKV_RESOURCE_EXHAUSTED, .message = "memory is exhausted"};
    shardkv_client *self = (shardkv_client *)service;
    self->last_number++;
    operation *begun = malloc(sizeof(operation));
    if (begun == NULL) {
        self->status = exhausted;
        closure(NULL, data);
        return;
    }
    *begun = (operation){
        .client = self,
        .number = self->last_number,
        .method = method,
        .closure = closure,
        .closure_data = data,
        .attempt_ms = self->attempt_ms,
        .refusal = examine(method, request),
        .last_error = {SHARDKV_DEADLINE_EXCEEDED, .message = "no answer in time"},
    };
    if (begun->refusal.code == SHARDKV_OK) {
        begun->request = request_copy_with_id(request);
        if (begun->request == NULL) begun->refusal = exhausted;
        begun->has_own_id = request_is_write(request) && !request_has_id(request);
        begun->wait_end_ms = now_ms() + request_wait_ms(request);
        begun->deadline_ms = self->timeout_ms > 0 ? begun->wait_end_ms + self->timeout_ms : INT64_MAX;
        begun->last_retry_ms = begun->deadline_ms - least(self->timeout_ms / 10, MAX_DEADLINE_MARGIN_MS);
    }
    TAILQ_INSERT_TAIL(&self->waiting, begun, link);
    self->pending++;
}

static void destroy_service(ProtobufCService *service) { shardkv_close((shardkv_client *)service); }

shardkv_client *shardkv_open(const shardkv_options *options, char *error, size_t error_size) {
    channel *created = channel_create(options != NULL ? *options : (shardkv_options){0}, error, error_size);
    if (created == NULL) return NULL;
    shardkv_client *self = malloc(sizeof(shardkv_client));
    if (self == NULL) {
        snprintf(error, error_size, "memory is exhausted");
        channel_free(created);
        return NULL;
    }
    *self = (shardkv_client){
        .service = {.descriptor = &kv__kv__descriptor, .invoke = invoke, .destroy = destroy_service},
        .channel = created,
        .timeout_ms = SHARDKV_DEFAULT_TIMEOUT_MS,
        .attempt_ms = DEFAULT_ATTEMPT_MS,
        .status = {.message = ""},
    };
    TAILQ_INIT(&self->waiting);
    TAILQ_INIT(&self->in_flight);
    return self;
}

void shardkv_close(shardkv_client *self) {
    if (self == NULL) return;
    assert(!self->is_processing);
    self->is_processing = true;
    session_end(channel_session(self->channel), SHARDKV_CANCELLED, cancelled.message);
    session_deliver(channel_session(self->channel));
    for (operation *each; (each = TAILQ_FIRST(&self->waiting)) != NULL;) {
        TAILQ_REMOVE(&self->waiting, each, link);
        finish(each, NULL, cancelled);
    }
    channel_free(self->channel);
    free(self);
}

ProtobufCService *shardkv_service(shardkv_client *self) { return &self->service; }

void shardkv_set_timeout(shardkv_client *self, uint32_t milliseconds) { self->timeout_ms = milliseconds; }

void shardkv_set_attempt_timeout(shardkv_client *self, uint32_t milliseconds) {
    self->attempt_ms = milliseconds > 0 ? milliseconds : 1;
}

uint32_t shardkv_last_call(const shardkv_client *self) { return self->last_number; }

static operation *find(const struct operations *list, uint32_t number) {
    operation *each = TAILQ_FIRST(list);
    while (each != NULL && each->number != number) each = TAILQ_NEXT(each, link);
    return each;
}

bool shardkv_cancel(shardkv_client *self, uint32_t number) {
    operation *found = find(&self->in_flight, number);
    if (found != NULL) {
        session_cancel(channel_session(self->channel), found->attempt);
    } else {
        found = find(&self->waiting, number);
    }
    if (found == NULL || found->refusal.code != SHARDKV_OK) return false;
    found->refusal = cancelled;
    found->due_ms = 0;
    return true;
}

const shardkv_status *shardkv_last_status(const shardkv_client *self) { return &self->status; }

size_t shardkv_pending(const shardkv_client *self) { return self->pending; }

const Kv__Hello *shardkv_hello(const shardkv_client *self) { return channel_session(self->channel)->hello; }

int shardkv_fd(const shardkv_client *self) { return channel_fd(self->channel); }

short shardkv_events(const shardkv_client *self) { return channel_events(self->channel); }

int shardkv_timeout_ms(const shardkv_client *self) {
    int64_t next = channel_due_ms(self->channel);
    const operation *each;
    TAILQ_FOREACH(each, &self->waiting, link) next = least(next, each->due_ms);
    if (next == INT64_MAX) return -1;
    int64_t left = next - now_ms();
    return left <= 0 ? 0 : (int)least(left, INT_MAX);
}

void shardkv_process(shardkv_client *self) {
    assert(!self->is_processing);
    self->is_processing = true;
    int64_t now = now_ms();
    /* Operations that closures begin meanwhile wait for the next time, so that this loop ends. */
    const operation *last = TAILQ_LAST(&self->waiting, operations);
    for (operation *each = TAILQ_FIRST(&self->waiting), *next; each != NULL; each = next) {
        next = each != last ? TAILQ_NEXT(each, link) : NULL;
        if (each->due_ms > now) continue;
        TAILQ_REMOVE(&self->waiting, each, link);
        if (each->refusal.code != SHARDKV_OK) {
            finish(each, NULL, each->refusal);
        } else if (now >= each->deadline_ms || is_too_late_to_retry(each, now)) {
            finish(each, NULL, each->last_error);
        } else {
            begin_attempt(self, each);
        }
    }
    channel_process(self->channel, now_ms());
    self->is_processing = false;
}

void shardkv_wait(shardkv_client *self) {
    for (shardkv_process(self); self->pending > 0; shardkv_process(self)) {
        poll(&(struct pollfd){.fd = shardkv_fd(self), .events = shardkv_events(self)}, 1, shardkv_timeout_ms(self));
    }
}
