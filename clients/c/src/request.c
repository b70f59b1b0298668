#include "request.h"

#include <stdlib.h>
#include <time.h>
#include <unistd.h>

/* The limits of kv.proto. */
enum { MAX_LOCK_WAIT_MS = 10000, MAX_WATCH_WAIT_MS = 20000 };

/* NULL if the message has no such field. */
static void *field(const ProtobufCMessage *message, const char *name) {
    const ProtobufCFieldDescriptor *found = protobuf_c_message_descriptor_get_field_by_name(message->descriptor, name);
    return found != NULL ? (char *)message + found->offset : NULL;
}

bool request_is_write(const ProtobufCMessage *request) { return field(request, "request_id") != NULL; }

bool request_has_id(const ProtobufCMessage *request) {
    char **id = field(request, "request_id");
    Kv__CallId **call = field(request, "call");
    return (*id != NULL && **id != 0) || *call != NULL;
}

/* The client does not know the shards, so each write counts as a separate client with a single call. */
bool request_renew_id(ProtobufCMessage *request, const Kv__Error *refusal) {
    uint64_t bits[2];
    if (getentropy(bits, sizeof(bits)) != 0) return false;
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    Kv__CallId *id = *(Kv__CallId **)field(request, "call");
    id->client = bits[0] | 1;
    id->number = (uint32_t)bits[1]; /* Makes a collision even less likely. */
    id->began_ms = (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
    if (refusal == NULL) return true;
    if (refusal->server_time_ms != 0) id->began_ms = refusal->server_time_ms;
    if (id->began_ms <= refusal->call_floor_ms) id->began_ms = refusal->call_floor_ms + 1;
    return true;
}

ProtobufCMessage *request_copy_with_id(const ProtobufCMessage *request) {
    uint8_t *bytes = malloc(protobuf_c_message_get_packed_size(request) + 1);
    if (bytes == NULL) return NULL;
    size_t length = protobuf_c_message_pack(request, bytes);
    ProtobufCMessage *copy = protobuf_c_message_unpack(request->descriptor, NULL, length, bytes);
    free(bytes);
    if (copy == NULL || !request_is_write(copy) || request_has_id(copy)) return copy;
    Kv__CallId **id = field(copy, "call");
    *id = malloc(sizeof(Kv__CallId));
    if (*id != NULL) {
        kv__call_id__init(*id);
        if (request_renew_id(copy, NULL)) return copy;
    }
    protobuf_c_message_free_unpacked(copy, NULL);
    return NULL;
}

uint32_t request_wait_ms(const ProtobufCMessage *request) {
    const uint32_t *wait = field(request, "wait_ms");
    if (wait == NULL) return 0;
    if (request_is_write(request)) return *wait < MAX_LOCK_WAIT_MS ? *wait : MAX_LOCK_WAIT_MS;
    return *wait > 0 && *wait < MAX_WATCH_WAIT_MS ? *wait : MAX_WATCH_WAIT_MS;
}

void request_shorten_wait(ProtobufCMessage *request, int64_t milliseconds) {
    if (milliseconds < 1) milliseconds = 1;
    if (milliseconds < request_wait_ms(request)) *(uint32_t *)field(request, "wait_ms") = (uint32_t)milliseconds;
}
