/* What retries need to know about the requests of kv.Kv. */
#ifndef SHARDKV_REQUEST_H
#define SHARDKV_REQUEST_H

#include "shardkv.h"

/* A deep copy, in which a write without an id has a new call id. NULL if memory or randomness is not available.
 * To be freed with protobuf_c_message_free_unpacked(copy, NULL). */
ProtobufCMessage *request_copy_with_id(const ProtobufCMessage *request);

/* Whether a write has a request_id or a call id. */
bool request_has_id(const ProtobufCMessage *request);
/* Replaces the call id that request_copy_with_id has made. `refusal` is NULL, or has the clock and the cutoff of a
 * shard that must accept the new id. Returns false if randomness is not available. */
bool request_renew_id(ProtobufCMessage *request, const Kv__Error *refusal);

bool request_is_write(const ProtobufCMessage *request);

/* How long a server may hold a Lock or a Watch; 0 for other requests. */
uint32_t request_wait_ms(const ProtobufCMessage *request);
/* Lowers that time to `milliseconds`, but not below 1. */
void request_shorten_wait(ProtobufCMessage *request, int64_t milliseconds);

#endif
