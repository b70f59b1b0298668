#include "transport.h"

#include <arpa/inet.h>
#include <errno.h>
#include <netdb.h>
#include <netinet/tcp.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "text_file.h"

struct transport {
    int socket;
    /* These three are NULL without TLS. */
    SSL_CTX *context;
    BIO_METHOD *writer;
    SSL *tls;
    /* The name that a server's certificate must have. Empty = the host that is dialled. */
    char server_name[254];
    char error[256];
    /* The bytes from `sent` to `buffered` wait. OpenSSL needs the same bytes again after a write that would block. */
    size_t sent, buffered;
    uint8_t output[64 << 10];
};

transport *transport_create(void) {
    transport *self = calloc(1, sizeof(transport));
    if (self != NULL) self->socket = -1;
    return self;
}

void transport_free(transport *self) {
    if (self == NULL) return;
    transport_disconnect(self);
    SSL_CTX_free(self->context);
    BIO_meth_free(self->writer);
    free(self);
}

const char *transport_error(const transport *self) { return self->error; }

static bool fail(transport *self, const char *what, const char *why) {
    snprintf(self->error, sizeof(self->error), "%s: %s", what, why);
    return false;
}

/* Describes the first of OpenSSL's errors, and empties their queue. */
static const char *take_tls_error(void) {
    unsigned long error = ERR_get_error();
    ERR_clear_error();
    const char *text = ERR_SYSTEM_ERROR(error) ? strerror(ERR_GET_REASON(error)) : ERR_reason_error_string(error);
    return text != NULL ? text : "an unknown error";
}

/* OpenSSL's reasons, such as "unsupported", do not say what the file should have. */
static bool fail_to_load(transport *self, const char *path, const char *expected) {
    snprintf(self->error, sizeof(self->error), "%s: expected %s, with LF or CRLF: %s", path, expected,
             take_tls_error());
    return false;
}

static bool would_block(void) { return errno == EAGAIN || errno == EWOULDBLOCK || errno == EINTR; }

/* OpenSSL's own socket BIO would raise SIGPIPE. */
static int write_without_signal(BIO *bio, const char *bytes, int count) {
    const transport *self = BIO_get_data(bio);
    ssize_t sent = send(self->socket, bytes, (size_t)count, MSG_NOSIGNAL);
    BIO_clear_retry_flags(bio);
    if (sent < 0 && would_block()) BIO_set_retry_write(bio);
    return (int)sent;
}

static long control_writer(BIO *bio, int command, long number, void *pointer) {
    (void)bio, (void)number, (void)pointer;
    return command == BIO_CTRL_FLUSH;
}

/* OpenSSL has no limit, and does not name an encoding as the cause. */
static bool is_text_file(transport *self, const char *path) {
    char *text = text_file_read(path, MAX_PEM_FILE_BYTES, self->error, sizeof(self->error));
    bool is_text = text != NULL;
    free(text);
    return is_text;
}

/* OpenSSL would ask on the terminal. */
static int refuse_password(char *password, int size, int is_writing, void *data) {
    (void)password, (void)size, (void)is_writing, (void)data;
    return -1;
}

bool transport_use_tls(transport *self, const char *ca, const char *certificate, const char *key, const char *name) {
    if (name != NULL) {
        /* For OpenSSL a leading dot matches all subdomains. */
        if (name[0] == '.' || strlen(name) >= sizeof(self->server_name)) {
            return fail(self, "this server name", "it must be a host name or an IP address");
        }
        strcpy(self->server_name, name);
    }
    ERR_clear_error();
    SSL_CTX *context = self->context = SSL_CTX_new(TLS_client_method());
    self->writer = BIO_meth_new(BIO_TYPE_SOURCE_SINK, "socket without SIGPIPE");
    if (context == NULL || self->writer == NULL) return fail(self, "OpenSSL", take_tls_error());
    BIO_meth_set_write(self->writer, write_without_signal);
    BIO_meth_set_ctrl(self->writer, control_writer);
    SSL_CTX_set_min_proto_version(context, TLS1_2_VERSION);
    /* Frames have a length, so a truncation shows without close_notify. */
    SSL_CTX_set_options(context, SSL_OP_NO_RENEGOTIATION | SSL_OP_IGNORE_UNEXPECTED_EOF);
    SSL_CTX_set_verify(context, SSL_VERIFY_PEER, NULL);
    /* The file may hold an issuing CA without its root. */
    X509_VERIFY_PARAM_set_flags(SSL_CTX_get0_param(context), X509_V_FLAG_PARTIAL_CHAIN);
    if (!is_text_file(self, ca)) return false;
    if (SSL_CTX_load_verify_file(context, ca) != 1) return fail_to_load(self, ca, "PEM certificates");
    if (certificate == NULL) return true;
    if (!is_text_file(self, certificate) || !is_text_file(self, key)) return false;
    if (SSL_CTX_use_certificate_chain_file(context, certificate) != 1) {
        return fail_to_load(self, certificate, "a PEM certificate");
    }
    SSL_CTX_set_default_passwd_cb(context, refuse_password);
    return SSL_CTX_use_PrivateKey_file(context, key, SSL_FILETYPE_PEM) == 1 ||
           fail_to_load(self, key, "the certificate's PEM key, not encrypted");
}

static bool is_ip_address(const char *host) {
    struct in6_addr parsed;
    return inet_pton(AF_INET, host, &parsed) == 1 || inet_pton(AF_INET6, host, &parsed) == 1;
}

/* Makes the handshake fail unless the server's certificate has this name or IP address. */
static bool expect_name(SSL *tls, const char *name) {
    if (is_ip_address(name)) return X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(tls), name) == 1;
    SSL_set_hostflags(tls, X509_CHECK_FLAG_NEVER_CHECK_SUBJECT | X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS);
    return SSL_set1_host(tls, name) == 1 && SSL_set_tlsext_host_name(tls, name) == 1;
}

/* The handshake runs within the first sends. */
static bool begin_tls(transport *self, const char *host) {
    self->tls = SSL_new(self->context);
    BIO *writer = self->tls != NULL && SSL_set_rfd(self->tls, self->socket) == 1 ? BIO_new(self->writer) : NULL;
    if (writer == NULL) return fail(self, "TLS failed", take_tls_error());
    BIO_set_data(writer, self);
    BIO_set_init(writer, 1);
    SSL_set0_wbio(self->tls, writer);
    SSL_set_connect_state(self->tls);
    const char *name = self->server_name[0] != 0 ? self->server_name : host;
    return expect_name(self->tls, name) || fail(self, "TLS failed", take_tls_error());
}

bool transport_connect(transport *self, const address *to, size_t turn) {
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_NUMERICSERV}, *found;
    int failure = getaddrinfo(to->host, to->port, &hints, &found);
    if (failure != 0) return fail(self, "cannot resolve the host", gai_strerror(failure));
    size_t count = 0;
    for (const struct addrinfo *each = found; each != NULL; each = each->ai_next) count++;
    const struct addrinfo *chosen = found;
    for (turn %= count; turn > 0; turn--) chosen = chosen->ai_next;
    self->socket = socket(chosen->ai_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    /* Until the connection stands a send would block, and afterwards it reports a failure to connect. */
    if (self->socket < 0 || connect(self->socket, chosen->ai_addr, chosen->ai_addrlen) < 0) failure = errno;
    freeaddrinfo(found);
    if (failure != 0 && failure != EINPROGRESS) return fail(self, "cannot connect", strerror(failure));
    setsockopt(self->socket, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    return self->context == NULL || begin_tls(self, to->host);
}

void transport_disconnect(transport *self) {
    SSL_free(self->tls);
    self->tls = NULL;
    if (self->socket >= 0) close(self->socket);
    self->socket = -1;
    self->sent = self->buffered = 0;
}

int transport_fd(const transport *self) { return self->socket; }

short transport_events(const transport *self, bool has_more_to_send) {
    if (self->socket < 0) return 0;
    if (self->tls != NULL && SSL_want_write(self->tls)) return POLLIN | POLLOUT;
    if (self->tls != NULL && SSL_in_init(self->tls) && SSL_want_read(self->tls)) return POLLIN;
    return has_more_to_send || self->buffered > 0 ? POLLIN | POLLOUT : POLLIN;
}

size_t transport_buffer(transport *self, const void *bytes, size_t count) {
    size_t room = sizeof(self->output) - self->buffered;
    if (count > room) count = room;
    memcpy(self->output + self->buffered, bytes, count);
    self->buffered += count;
    return count;
}

static ssize_t socket_result(transport *self, ssize_t count) {
    if (count > 0) return count;
    if (count < 0 && would_block()) return 0;
    fail(self, "the connection failed", count < 0 ? strerror(errno) : "the server closed it");
    return -1;
}

static ssize_t tls_result(transport *self, int count) {
    switch (SSL_get_error(self->tls, count)) {
    case SSL_ERROR_NONE: return count;
    case SSL_ERROR_WANT_READ:
    case SSL_ERROR_WANT_WRITE: return 0;
    case SSL_ERROR_ZERO_RETURN: return socket_result(self, 0);
    case SSL_ERROR_SYSCALL: return socket_result(self, errno == 0 || would_block() ? 0 : -1);
    }
    const char *why = take_tls_error();
    long verdict = SSL_get_verify_result(self->tls);
    if (verdict == X509_V_OK) {
        fail(self, "TLS failed", why);
    } else if (verdict == X509_V_ERR_HOSTNAME_MISMATCH || verdict == X509_V_ERR_IP_ADDRESS_MISMATCH) {
        fail(self, "the server's certificate is for another name",
             "behind a forwarded port or a load balancer, set SHARDKV_TLS_SERVER_NAME to the node's name, "
             "or to one that all nodes share");
    } else {
        fail(self, "the CA file does not verify the server's certificate", X509_verify_cert_error_string(verdict));
    }
    return -1;
}

ssize_t transport_send(transport *self) {
    const uint8_t *bytes = self->output + self->sent;
    size_t left = self->buffered - self->sent;
    if (left == 0) return 0;
    if (self->tls != NULL) ERR_clear_error();
    ssize_t count = self->tls != NULL ? tls_result(self, SSL_write(self->tls, bytes, (int)left))
                                      : socket_result(self, send(self->socket, bytes, left, MSG_NOSIGNAL));
    if (count > 0) self->sent += (size_t)count;
    if (self->sent == self->buffered) self->sent = self->buffered = 0;
    return count;
}

ssize_t transport_receive(transport *self, void *room, size_t size) {
    if (self->tls == NULL) return socket_result(self, recv(self->socket, room, size, 0));
    ERR_clear_error();
    return tls_result(self, SSL_read(self->tls, room, SSL3_RT_MAX_PLAIN_LENGTH));
}

ssize_t transport_peek(transport *self) {
    uint8_t first;
    if (self->tls == NULL) return socket_result(self, recv(self->socket, &first, 1, MSG_PEEK));
    ERR_clear_error();
    return tls_result(self, SSL_peek(self->tls, &first, 1));
}
