#include "request.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

/* The limits of kv.proto. */
enum { MAX_LOCK_WAIT_MS = 10000, MAX_WATCH_WAIT_MS = 20000, ID_DIGITS = 32 };

/* NULL if the message has no such field. */
static void *field(const ProtobufCMessage *message, const char *name) {
    const ProtobufCFieldDescriptor *found = protobuf_c_message_descriptor_get_field_by_name(message->descriptor, name);
    return found != NULL ? (char *)message + found->offset : NULL;
}

static char *draw_id(void) {
    uint64_t bits[2];
    char *id = getentropy(bits, sizeof(bits)) == 0 ? malloc(ID_DIGITS + 1) : NULL;
    if (id == NULL) return NULL;
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    uint64_t milliseconds = (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
    snprintf(id, ID_DIGITS + 1, "%016" PRIx64 "%016" PRIx64, milliseconds << 16 | bits[0] >> 48, bits[1]);
    return id;
}

bool request_is_write(const ProtobufCMessage *request) { return field(request, "request_id") != NULL; }

bool request_has_id(const ProtobufCMessage *request) {
    char **id = field(request, "request_id");
    Kv__CallId **call = field(request, "call");
    return (*id != NULL && **id != 0) || (*call != NULL && (*call)->client != 0);
}

void request_renew_id(ProtobufCMessage *request) {
    char **id = field(request, "request_id");
    char *drawn = draw_id();
    if (drawn == NULL) return;
    free(*id);
    *id = drawn;
}

ProtobufCMessage *request_copy_with_id(const ProtobufCMessage *request) {
    uint8_t *bytes = malloc(protobuf_c_message_get_packed_size(request) + 1);
    if (bytes == NULL) return NULL;
    size_t length = protobuf_c_message_pack(request, bytes);
    ProtobufCMessage *copy = protobuf_c_message_unpack(request->descriptor, NULL, length, bytes);
    free(bytes);
    if (copy == NULL || !request_is_write(copy) || request_has_id(copy)) return copy;
    char **id = field(copy, "request_id");
    *id = draw_id();
    if (*id != NULL) return copy;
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
