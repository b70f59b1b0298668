// RESP, the protocol of Valkey. Replies come in the requests' order.
#include <stdbool.h>

#include "bytes.h"
#include "keys.h"
#include "protocol.h"

static uint8_t *append(uint8_t *bytes, const char *text) {
    size_t count = strlen(text);
    memcpy(bytes, text, count);
    return bytes + count;
}

static uint8_t *append_number(uint8_t *bytes, uint64_t number) {
    uint8_t digits[20];
    int count = 0;
    do digits[count++] = (uint8_t)('0' + number % 10); while ((number /= 10) > 0);
    while (count > 0) *bytes++ = digits[--count];
    return bytes;
}

static uint8_t *append_key(uint8_t *bytes, uint64_t index) {
    write_key(index, bytes);
    return bytes + KEY_BYTES;
}

static uint8_t *append_value(uint8_t *bytes, const RequestContext *context, const Request *request) {
    write_value(request->key, context->pattern, request->value_bytes, bytes);
    return append(bytes + request->value_bytes, "\r\n");
}

/// A line's length without its end; -1 if the end is not there yet.
static ptrdiff_t line_length(const uint8_t *bytes, size_t count) {
    const uint8_t *end = memchr(bytes, '\r', count);
    return end == NULL || (size_t)(end - bytes) + 1 >= count ? -1 : end - bytes;
}

static bool line_starts(const uint8_t *bytes, ptrdiff_t line, const char *text) {
    return (size_t)line >= strlen(text) && memcmp(bytes, text, strlen(text)) == 0;
}

/// Reads the value that follows a line which ends in its length from `place` on.
static ptrdiff_t decode_value(const uint8_t *bytes, size_t count, ptrdiff_t line, ptrdiff_t place, Reply *reply) {
    size_t value_bytes = 0;
    for (; place < line && bytes[place] >= '0' && bytes[place] <= '9'; place++) {
        value_bytes = 10 * value_bytes + (size_t)(bytes[place] - '0');
    }
    size_t needed = (size_t)line + 2 + value_bytes + 2;
    if (count < needed) return 0;
    *reply = (Reply){ .kind = REPLY_VALUE, .bytes = bytes + line + 2, .count = value_bytes };
    return bytes[needed - 2] == '\r' ? (ptrdiff_t)needed : -1;
}

/// A RESP command's count of words and its name, which `start` has, and then the key.
static uint8_t *append_command(uint8_t *bytes, const char *start, uint64_t key) {
    return append(append_key(append(append(bytes, start), "\r\n$16\r\n"), key), "\r\n");
}

static uint8_t *append_ttl(uint8_t *bytes, const RequestContext *context) {
    uint8_t digits[20];
    uint64_t count = (uint64_t)(append_number(digits, context->ttl_milliseconds) - digits);
    bytes = append(append_number(append(bytes, "$"), count), "\r\n");
    return append(append_number(bytes, context->ttl_milliseconds), "\r\n");
}

static size_t encode_resp(RequestContext *context, const Request *request, uint8_t *bytes) {
    uint8_t *end = bytes;
    uint64_t key = request->key;
    bool expires = context->ttl_milliseconds > 0;
    switch (request->operation) {
    case OPERATION_GET: return (size_t)(append_command(end, "*2\r\n$3\r\nGET", key) - bytes);
    case OPERATION_DELETE: end = append_command(end, "*2\r\n$3\r\nDEL", key); break;
    case OPERATION_SET:
        end = append_command(end, expires ? "*5\r\n$3\r\nSET" : "*3\r\n$3\r\nSET", key);
        end = append_number(append(end, "$"), request->value_bytes);
        end = append_value(append(end, "\r\n"), context, request);
        if (expires) end = append_ttl(append(end, "$2\r\nPX\r\n"), context);
        break;
    case OPERATION_INCREMENT:
        end = append_command(end, "*2\r\n$4\r\nINCR", key);
        if (!expires) break;
        end = append(append_ttl(append_command(end, "*4\r\n$7\r\nPEXPIRE", key), context), "$2\r\nNX\r\n");
        break;
    case OPERATION_TOUCH:
        end = append_ttl(append(append_command(end, "*4\r\n$5\r\nGETEX", key), "$2\r\nPX\r\n"), context);
        break;
    case OPERATION_LOCK:
        end = append_key(append(append_command(end, "*6\r\n$3\r\nSET", key), "$16\r\n"), key);
        end = append_ttl(append(end, "\r\n$2\r\nNX\r\n$2\r\nPX\r\n"), context);
        break;
    case OPERATION_UNLOCK:
        end = append(append_key(append(append_command(end, "*3\r\n$7\r\nDELIFEQ", key), "$16\r\n"), key), "\r\n");
    }
    // Without a timeout, any reply but an error says that all have the write.
    if (context->wait == WAIT_REPLICAS) end = append(end, "*3\r\n$4\r\nWAIT\r\n$1\r\n2\r\n$1\r\n0\r\n");
    return (size_t)(end - bytes);
}

uint8_t resp_extra_commands(const RequestContext *context, Operation operation) {
    if (operation == OPERATION_GET) return 0;
    return (operation == OPERATION_INCREMENT && context->ttl_milliseconds > 0) + (context->wait != WAIT_NONE);
}

static ptrdiff_t decode_resp(const uint8_t *bytes, size_t count, Reply *reply) {
    ptrdiff_t line = line_length(bytes, count);
    if (line < 0) return 0;
    *reply = (Reply){ .kind = REPLY_ERROR, .bytes = bytes, .count = (size_t)line };
    if (line_starts(bytes, line, "$-1")) reply->kind = REPLY_MISSING;
    else if (bytes[0] == '$') return decode_value(bytes, count, line, 1, reply);
    else if (line_starts(bytes, line, "+OK")) reply->kind = REPLY_DONE;
    else if (bytes[0] == ':') reply->kind = bytes[1] == '0' ? REPLY_MISSING : REPLY_DONE;
    else if (bytes[0] != '-') return -1;
    return line + 2;
}

static size_t encode_token(const char *token, uint8_t *bytes) {
    uint8_t *end = append_number(append(bytes, "*2\r\n$4\r\nAUTH\r\n$"), strlen(token));
    return (size_t)(append(append(append(end, "\r\n"), token), "\r\n") - bytes);
}

const Protocol protocol_resp = {
    .name = "resp", .encode = encode_resp, .decode = decode_resp, .encode_token = encode_token,
};

const Protocol *protocol_named(const char *name) {
    const Protocol *all[] = { &protocol_kv, &protocol_resp, &protocol_etcd };
    for (size_t index = 0; index < sizeof all / sizeof *all; index++) {
        if (strcmp(all[index]->name, name) == 0) return all[index];
    }
    return NULL;
}
