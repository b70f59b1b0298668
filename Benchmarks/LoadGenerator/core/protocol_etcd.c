// etcd's Put, in as little of gRPC and HTTP/2 as that takes (RFC 9113, RFC 7541). Request n is stream 2n + 1.
#include <arpa/inet.h>

#include "bytes.h"
#include "keys.h"
#include "protocol.h"

enum { FRAME_DATA = 0, FRAME_HEADERS = 1, FRAME_RESET = 3, FRAME_GO_AWAY = 7 };
enum { END_STREAM = 1, END_HEADERS = 4, HEADER_BYTES = 9 };

/// The magic line, empty SETTINGS, the acknowledgement of the server's, and a window of 2 GB for all answers.
static const char preface[] =
    "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
    "\0\0\0\4\0\0\0\0\0"
    "\0\0\0\4\1\0\0\0\0"
    "\0\0\4\10\0\0\0\0\0\x7f\0\0\0";

/// :method, :scheme, :path, :authority, content-type and te. The first request adds the last four to the server's
/// table, and later ones refer to them, as any gRPC client does.
static const char first_headers[] =
    "\x83\x86\x44\x14/etcdserverpb.KV/Put\x41\4" "etcd\x5f\x10" "application/grpc\x40\2te\10trailers";
static const char later_headers[] = "\x83\x86\xc1\xc0\xbf\xbe";

static uint8_t *append_header(uint8_t *bytes, size_t count, uint8_t type, uint8_t flags, uint32_t id) {
    store32(bytes, htonl((uint32_t)count << 8 | type));
    bytes[4] = flags;
    store32(bytes + 5, htonl(2 * id + 1));
    return bytes + HEADER_BYTES;
}

/// The server's window for requests is not tracked: it reopens faster than a few small requests can fill it.
static size_t encode(RequestContext *context, const Request *request, uint8_t *bytes) {
    size_t count = (request->id == 0 ? sizeof first_headers : sizeof later_headers) - 1;
    uint8_t *end = append_header(bytes, count, FRAME_HEADERS, END_HEADERS, request->id);
    memcpy(end, request->id == 0 ? first_headers : later_headers, count);
    size_t message_bytes = 2 + KEY_BYTES + 1 + varint_bytes(request->value_bytes) + request->value_bytes;
    end = append_header(end + count, 5 + message_bytes, FRAME_DATA, END_STREAM, request->id);
    *end++ = 0;
    store32(end, htonl((uint32_t)message_bytes));
    end += 4;
    // PutRequest has the key in field 1, and the value in field 2.
    *end++ = 0x0a;
    *end++ = KEY_BYTES;
    write_key(request->key, end);
    end += KEY_BYTES;
    *end++ = 0x12;
    end += store_varint(end, request->value_bytes);
    write_value(request->key, context->pattern, request->value_bytes, end);
    return (size_t)(end + request->value_bytes - bytes);
}

/// A call that fails has no message, and ends in the HEADERS frame that has its :status.
static ptrdiff_t decode(const uint8_t *bytes, size_t count, Reply *reply) {
    static const uint8_t problem[] = "etcd has refused the call";
    enum { STATUS_200 = 0x88 };
    if (count < HEADER_BYTES) return 0;
    size_t length = ntohl(load32(bytes)) >> 8;
    if (count < HEADER_BYTES + length) return 0;
    uint8_t type = bytes[3];
    *reply = (Reply){ .kind = REPLY_NOTICE, .id = ntohl(load32(bytes + 5)) / 2 };
    bool ends = type == FRAME_HEADERS && (bytes[4] & END_STREAM);
    if (ends) reply->kind = REPLY_DONE;
    if (type == FRAME_RESET || type == FRAME_GO_AWAY || (ends && length > 0 && bytes[HEADER_BYTES] == STATUS_200)) {
        *reply = (Reply){ .kind = REPLY_ERROR, .id = reply->id, .bytes = problem, .count = sizeof problem - 1 };
    }
    return (ptrdiff_t)(HEADER_BYTES + length);
}

const Protocol protocol_etcd = {
    .name = "etcd", .preface = (const uint8_t *)preface, .preface_bytes = sizeof preface - 1, .has_ids = true,
    .encode = encode, .decode = decode,
};
