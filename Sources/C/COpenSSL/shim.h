#include <openssl/err.h>
#include <openssl/hmac.h>
#include <openssl/rand.h>
#include <openssl/sha.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

// What OpenSSL offers as macros, which Swift does not see.

static inline int openssl_set_least_version(SSL_CTX *context, int version) {
    return (int)SSL_CTX_set_min_proto_version(context, version);
}

static inline void openssl_set_mode(SSL_CTX *context, long mode) { SSL_CTX_set_mode(context, mode); }

static inline void openssl_clear_mode(SSL_CTX *context, long mode) { SSL_CTX_clear_mode(context, mode); }

// A server gives each client one ticket, and keeps no sessions itself.
static inline void openssl_resume_by_tickets(SSL_CTX *context) {
    SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
    SSL_CTX_set_session_id_context(context, (const unsigned char *)"shardkv", 7);
    SSL_CTX_set_num_tickets(context, 1);
}

static inline int openssl_set_server_name(SSL *connection, const char *name) {
    return (int)SSL_set_tlsext_host_name(connection, name);
}

static inline void openssl_forbid_renegotiation(SSL_CTX *context) {
    SSL_CTX_set_options(context, SSL_OP_NO_RENEGOTIATION | SSL_OP_CIPHER_SERVER_PREFERENCE);
}

// Protocols inside of TLS (ALPN): HTTP/2 on connections that are marked for it, and none on the others.

static int openssl_choose_protocol(
    SSL *connection, const unsigned char **chosen, unsigned char *chosen_count, const unsigned char *offered,
    unsigned int offered_count, void *unused) {
    static const unsigned char http2[] = {2, 'h', '2'};
    if (!SSL_get_app_data(connection)) return SSL_TLSEXT_ERR_NOACK;
    int result = SSL_select_next_proto(
        (unsigned char **)chosen, chosen_count, http2, sizeof http2, offered, offered_count);
    return result == OPENSSL_NPN_NEGOTIATED ? SSL_TLSEXT_ERR_OK : SSL_TLSEXT_ERR_ALERT_FATAL;
}

static inline void openssl_choose_protocols(SSL_CTX *context) {
    SSL_CTX_set_alpn_select_cb(context, openssl_choose_protocol, NULL);
}

static inline void openssl_mark_http2(SSL *connection) { SSL_set_app_data(connection, connection); }

// Refuses key exchanges in finite fields (groups 256 to 511): with the largest, an anonymous client gets a tenth of a
// second of CPU for each handshake. The system's configuration still decides among the other groups.

typedef int (*openssl_security_check)(const SSL *, const SSL_CTX *, int, int, int, void *, void *);

static int openssl_check_group(
    const SSL *connection, const SSL_CTX *context, int operation, int bits, int nid, void *other, void *usual) {
    int is_group = (operation & SSL_SECOP_OTHER_TYPE) == SSL_SECOP_OTHER_CURVE;
    if (is_group && ((const unsigned char *)other)[0] == 1) return 0;
    return ((openssl_security_check)usual)(connection, context, operation, bits, nid, other, NULL);
}

static inline void openssl_forbid_finite_fields(SSL_CTX *context) {
    SSL_CTX_set0_security_ex_data(context, (void *)SSL_CTX_get_security_callback(context));
    SSL_CTX_set_security_callback(context, openssl_check_group);
}

// SHA-1 names Lua scripts. Unlike their successors, these functions load no provider and read no configuration file, so
// they also work under the seccomp filter of a script worker.

#pragma clang diagnostic push
#pragma clang diagnostic ignored "-Wdeprecated-declarations"
static inline void openssl_sha1(const void *bytes, long count, unsigned char *digest) {
    SHA_CTX context;
    SHA1_Init(&context);
    SHA1_Update(&context, bytes, count);
    SHA1_Final(digest, &context);
}
#pragma clang diagnostic pop
