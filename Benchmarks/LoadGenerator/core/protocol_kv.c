// ShardKV's frames: proto/PROTOCOL.md and proto/kv.proto. Requests are as the Swift client sends them: each with a
// timeout, writes with a call id.
#include "bytes.h"
#include "keys.h"
#include "protocol.h"

enum { FRAME_HELLO = 1, FRAME_REQUEST = 2, FRAME_RESPONSE = 3, FRAME_PING = 5, FRAME_GO_AWAY = 6 };
enum { METHOD_GET = 0, METHOD_SET = 1, METHOD_DELETE = 2, METHOD_AUTHENTICATE = 8, METHOD_INCREMENT = 11 };
enum { METHOD_TOUCH = 12, METHOD_LOCK = 14 };
enum { WIRE_VARINT = 0, WIRE_FIXED64 = 1, WIRE_BYTES = 2 };
enum { REQUEST_TIMEOUT_MILLISECONDS = 1000, STATUS_TOO_OLD = 9 | 3 << 8 };

#define TAG(field, wire) (uint8_t)((field) << 3 | (wire))

static uint8_t *append_fixed64(uint8_t *bytes, int field, uint64_t value) {
    if (value == 0) return bytes;
    *bytes = TAG(field, WIRE_FIXED64);
    store64(bytes + 1, value);
    return bytes + 9;
}

static uint8_t *append_key(uint8_t *bytes, int field, uint64_t index) {
    bytes[0] = TAG(field, WIRE_BYTES);
    bytes[1] = KEY_BYTES;
    write_key(index, bytes + 2);
    return bytes + 2 + KEY_BYTES;
}

static uint8_t *append_varint(uint8_t *bytes, int field, uint64_t value) {
    if (value == 0) return bytes;
    *bytes = TAG(field, WIRE_VARINT);
    return bytes + 1 + store_varint(bytes + 1, value);
}

static uint8_t *append_call(uint8_t *bytes, int field, const CallId *call) {
    uint8_t *end = append_fixed64(bytes + 2, 1, call->client);
    end = append_varint(end, 2, call->number);
    end = append_varint(end, 3, call->first_open);
    end = append_fixed64(end, 4, call->began_milliseconds);
    end = append_fixed64(end, 5, call->lane);
    bytes[0] = TAG(field, WIRE_BYTES);
    bytes[1] = (uint8_t)(end - bytes - 2);
    return end;
}

/// The key's TTL; 0 means that it never expires.
static uint64_t ttl_milliseconds(const RequestContext *context, uint64_t key) {
    if (context->ttl_milliseconds == 0) return 0;
    return context->ttl_milliseconds + mix(key) % (context->ttl_spread_milliseconds + 1);
}

/// Writes the header before a payload that reaches to `end`; returns the frame's length.
static size_t finish_frame(uint8_t *bytes, const uint8_t *end, uint32_t method, uint32_t id) {
    store32(bytes, (uint32_t)(end - bytes) - FRAME_HEADER_BYTES);
    store32(bytes + 4, FRAME_REQUEST | method << 16);
    store32(bytes + 8, id);
    store32(bytes + 12, REQUEST_TIMEOUT_MILLISECONDS);
    return (size_t)(end - bytes);
}

/// Fields 3 to 5, which Set, Increment, Touch and Lock have in common.
static uint8_t *append_write(uint8_t *bytes, const RequestContext *context, const Request *request) {
    uint64_t slack = request->operation == OPERATION_SET ? context->slack_milliseconds : 0;
    bytes = append_varint(bytes, 3, ttl_milliseconds(context, request->key) + slack);
    return append_call(append_fixed64(bytes, 4, context->view), 5, &request->call);
}

static size_t encode(RequestContext *context, const Request *request, uint8_t *bytes) {
    uint8_t *end = append_key(bytes + FRAME_HEADER_BYTES, 1, request->key);
    uint32_t method = METHOD_GET;
    switch (request->operation) {
    case OPERATION_GET: break;
    case OPERATION_SET:
        method = METHOD_SET;
        if (request->value_bytes > 0) {
            *end++ = TAG(2, WIRE_BYTES);
            end += store_varint(end, request->value_bytes);
            write_value(request->key, context->pattern, request->value_bytes, end);
            end += request->value_bytes;
        }
        end = append_write(end, context, request);
        break;
    case OPERATION_INCREMENT:
        method = METHOD_INCREMENT;
        // The amount is a sint64, which has 2 for 1.
        end = append_write(append_varint(end, 2, 2), context, request);
        break;
    case OPERATION_TOUCH:
        method = METHOD_TOUCH;
        end = append_write(append_varint(end, 2, true), context, request);
        end = append_varint(end, 10, context->slack_milliseconds);
        break;
    case OPERATION_LOCK:
        method = METHOD_LOCK;
        end = append_write(append_key(end, 2, request->key), context, request);
        break;
    case OPERATION_DELETE:
    case OPERATION_UNLOCK:
        method = METHOD_DELETE;
        end = append_call(append_fixed64(end, 2, context->view), 3, &request->call);
        if (request->operation == OPERATION_DELETE) break;
        // The condition: the value is the owner.
        *end++ = TAG(5, WIRE_BYTES);
        *end++ = 2 + KEY_BYTES;
        end = append_key(end, 4, request->key);
    }
    return finish_frame(bytes, end, method, request->id);
}

static size_t encode_token(const char *token, uint8_t *bytes) {
    uint8_t *start = bytes + FRAME_HEADER_BYTES;
    *start++ = TAG(1, WIRE_BYTES);
    start += store_varint(start, strlen(token));
    memcpy(start, token, strlen(token));
    return finish_frame(bytes, start + strlen(token), METHOD_AUTHENTICATE, 0);
}

/// Makes a write's reply a REPLY_VALUE if a value follows the version and was_found, and ends the payload.
static void read_touched_value(const uint8_t *payload, size_t count, Reply *reply) {
    size_t place = 0;
    if (place < count && payload[place] == TAG(2, WIRE_FIXED64)) place += 9;
    if (place < count && payload[place] == TAG(3, WIRE_VARINT)) place += 2;
    if (place >= count || payload[place++] != TAG(4, WIRE_BYTES)) return;
    uint64_t value_bytes;
    place += load_varint(payload + place, count - place, &value_bytes);
    if (value_bytes != count - place) return;
    *reply = (Reply){ .kind = REPLY_VALUE, .id = reply->id, .bytes = payload + place, .count = value_bytes };
}

/// A GetResponse has a value (unless it is empty) and was_found (if true). The result of a write that has
/// happened is empty, or begins with the version or with was_found.
static void read_payload(const uint8_t *payload, size_t count, Reply *reply) {
    static const uint8_t problem[] = "a failed condition, or no such reply";
    bool is_done = count == 0 || payload[0] == TAG(2, WIRE_FIXED64) || payload[0] == TAG(3, WIRE_VARINT);
    *reply = (Reply){ .kind = is_done ? REPLY_DONE : REPLY_ERROR, .id = reply->id,
                      .bytes = problem, .count = sizeof problem - 1 };
    if (is_done) return read_touched_value(payload, count, reply);
    const uint8_t *value = payload;
    uint64_t value_bytes = 0;
    size_t place = 0;
    if (payload[0] == TAG(1, WIRE_BYTES)) {
        size_t length = load_varint(payload + 1, count - 1, &value_bytes);
        place = 1 + length;
        if (length == 0 || value_bytes > count - place) return;
        value = payload + place;
        place += value_bytes;
    }
    if (count - place == 2 && payload[place] == TAG(2, WIRE_VARINT) && payload[place + 1] == 1) {
        *reply = (Reply){ .kind = REPLY_VALUE, .id = reply->id, .bytes = value, .count = value_bytes };
    }
}

/// The message and the times of an Error. A field that is cut short ends it.
static void read_error(const uint8_t *payload, size_t count, Reply *reply) {
    *reply = (Reply){ .kind = REPLY_ERROR, .id = reply->id, .bytes = payload };
    for (size_t place = 0; place < count;) {
        uint8_t tag = payload[place++];
        uint64_t length = 8;
        if ((tag & 7) != WIRE_FIXED64) {
            size_t prefix = (tag & 7) == WIRE_BYTES ? load_varint(payload + place, count - place, &length) : 0;
            if (prefix == 0) return;
            place += prefix;
        }
        if (length > count - place) return;
        if (tag == TAG(1, WIRE_BYTES)) reply->bytes = payload + place, reply->count = length;
        if (tag == TAG(2, WIRE_FIXED64)) reply->server_milliseconds = load64(payload + place);
        if (tag == TAG(4, WIRE_FIXED64)) reply->floor_milliseconds = load64(payload + place);
        place += length;
    }
}

static ptrdiff_t decode(const uint8_t *bytes, size_t count, Reply *reply) {
    if (count < FRAME_HEADER_BYTES) return 0;
    size_t payload_bytes = load32(bytes);
    if (count - FRAME_HEADER_BYTES < payload_bytes) return 0;
    const uint8_t *payload = bytes + FRAME_HEADER_BYTES;
    reply->id = load32(bytes + 8);
    if (bytes[4] == FRAME_GO_AWAY || (bytes[4] == FRAME_RESPONSE && load16(bytes + 6) != 0)) {
        read_error(payload, payload_bytes, reply);
        if (bytes[4] == FRAME_RESPONSE && load16(bytes + 6) == STATUS_TOO_OLD) reply->kind = REPLY_TOO_OLD;
    } else if (bytes[4] == FRAME_RESPONSE) {
        read_payload(payload, payload_bytes, reply);
    } else {
        reply->kind = REPLY_NOTICE;
    }
    return (ptrdiff_t)(FRAME_HEADER_BYTES + payload_bytes);
}

static const uint8_t preface[] = { 'S', 'h', 'a', 'r', 'd', 'K', 'V', 2 };

const Protocol protocol_kv = {
    .name = "kv", .preface = preface, .preface_bytes = sizeof preface, .has_ids = true,
    .encode = encode, .decode = decode, .encode_token = encode_token,
};
