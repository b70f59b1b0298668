#include "channel.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "frame.h"
#include "map_file.h"
#include "token.h"
#include "transport.h"

enum {
    /* Bounds the work of one `channel_process`. */
    MAX_RECEIVES = 64,
    /* How long a handshake may take. By default a server waits as long for it. */
    HANDSHAKE_MS = 10000,
    /* The caller polls only one descriptor, so a late handshake is checked this often. */
    LATE_CHECK_MS = 20
};

typedef struct {
    transport *transport;
    const address *to;
    int64_t begun_ms;
} connection;

struct channel {
    session session;
    /* That of the session, and one whose handshake is late. */
    connection current, late;
    /* The node of the late handshake has spoken, so the next session takes that connection. */
    bool is_late_ready;
    int64_t processed_ms;
    /* The session has received bytes. */
    bool has_heard;
    /* The node's HELLO has passed the checks. Until then only the preface is sent: no token, and no request. */
    bool is_verified;
    /* Empty = none. */
    char token[TOKEN_LENGTH + 1];
    /* The cluster's identifier, from the first HELLO that had one. */
    char cluster[128];
    /* Not 0 if the cluster ends with its run. Its next run has the same number, and may take its place. */
    uint64_t lineage;
    /* One of its nodes has reported no lineage, so no other cluster may take its place. */
    bool is_lasting;
    /* Counts the connections, from a random number, so that clients spread over the nodes. */
    size_t turn;
    size_t address_count;
    address addresses[];
};

/* NULL if neither has a value, or if the value that counts is empty. */
static const char *option_or_variable(const char *option, const char *variable) {
    if (option == NULL) option = getenv(variable);
    return option != NULL && option[0] != 0 ? option : NULL;
}

channel *channel_create(shardkv_options options, char *error, size_t error_size) {
    const char *url = option_or_variable(options.url, "SHARDKV_URL");
    const char *ca = option_or_variable(options.tls_ca, "SHARDKV_TLS_CA");
    const char *certificate = option_or_variable(options.tls_certificate, "SHARDKV_TLS_CERTIFICATE");
    const char *key = option_or_variable(options.tls_key, "SHARDKV_TLS_KEY");
    const char *server_name = option_or_variable(options.tls_server_name, "SHARDKV_TLS_SERVER_NAME");
    const char *map = options.url == NULL ? option_or_variable(NULL, "SHARDKV_SHARDMAP") : NULL;
    const char *map_advice = url != NULL ? "SHARDKV_URL and SHARDKV_SHARDMAP are both set, and may name different "
                                           "clusters: unset one of them"
                                         : "the C client takes no addresses from SHARDKV_SHARDMAP: set SHARDKV_URL";
    char cause[512];
    if (url == NULL) url = "shardkv://127.0.0.1:9000";
    size_t count = url_parse(url, NULL);
    channel *self = calloc(1, sizeof(channel) + count * sizeof(address));
    if (self != NULL) {
        if (count > 0) self->address_count = url_parse(url, self->addresses);
        self->session = (session){.phase = SESSION_ENDED, .next_deadline_ms = INT64_MAX};
        self->current.transport = transport_create();
        self->late.transport = transport_create();
    }
    if (self == NULL || self->current.transport == NULL || self->late.transport == NULL) {
        snprintf(error, error_size, "memory is exhausted");
    } else if (count == 0) {
        snprintf(error, error_size, "%s must be shardkv://HOST:PORT,HOST:PORT,… without spaces, a user or a path",
                 options.url != NULL ? "the URL" : "SHARDKV_URL");
    } else if (map != NULL && !map_file_lists(map, self->addresses, count, cause, sizeof(cause))) {
        snprintf(error, error_size, "%s (%s)", map_advice, cause);
    } else if (!token_find(options.token, self->token, cause, sizeof(cause))) {
        snprintf(error, error_size, "the token is unusable: %s", cause);
    } else if ((certificate != NULL || key != NULL) && (certificate == NULL || key == NULL || ca == NULL)) {
        snprintf(error, error_size, "for a client certificate, give all of tls_certificate, tls_key and tls_ca");
    } else if (ca != NULL && !transport_use_tls(self->current.transport, ca, certificate, key, server_name)) {
        snprintf(error, error_size, "cannot set up TLS with %s", transport_error(self->current.transport));
    } else if (ca != NULL && !transport_use_tls(self->late.transport, ca, certificate, key, server_name)) {
        snprintf(error, error_size, "cannot set up TLS with %s", transport_error(self->late.transport));
    } else {
        uint16_t first;
        if (getentropy(&first, sizeof(first)) == 0) self->turn = first;
        return self;
    }
    channel_free(self);
    return NULL;
}

void channel_free(channel *self) {
    if (self == NULL) return;
    session_free(&self->session);
    transport_free(self->current.transport);
    transport_free(self->late.transport);
    free(self);
}

session *channel_session(channel *self) { return &self->session; }

static void fail(channel *self, const char *why) {
    char message[600];
    snprintf(message, sizeof(message), "%s:%s: %s", self->current.to->host, self->current.to->port, why);
    session_end(&self->session, SHARDKV_UNAVAILABLE, message);
}

/* If the server refuses the token, it says so in the answer to each request. */
static void ignore_answer(const ProtobufCMessage *response, void *data) { (void)response, (void)data; }

static void authenticate(channel *self) {
    Kv__AuthenticateRequest request = KV__AUTHENTICATE_REQUEST__INIT;
    request.token = self->token;
    const ProtobufCMethodDescriptor *method =
        protobuf_c_service_descriptor_get_method_by_name(&kv__kv__descriptor, "Authenticate");
    unsigned index = (unsigned)(method - kv__kv__descriptor.methods);
    self->session.timeout_ms = 0;
    session_begin(&self->session, index, &request.base, ignore_answer, NULL, 0);
}

static bool has_late(const channel *self) { return transport_fd(self->late.transport) >= 0; }

static void swap_connections(channel *self) {
    connection former = self->current;
    self->current = self->late;
    self->late = former;
}

bool channel_connect(channel *self, int64_t now_ms) {
    if (self->session.phase != SESSION_ENDED || self->session.failed.count > 0) return false;
    session_free(&self->session);
    transport_disconnect(self->current.transport);
    bool resumes = self->is_late_ready && now_ms - self->late.begun_ms < HANDSHAKE_MS;
    self->is_verified = self->has_heard = self->is_late_ready = false;
    if (resumes) {
        swap_connections(self);
    } else {
        self->current.to = &self->addresses[++self->turn % self->address_count];
        self->current.begun_ms = now_ms;
    }
    if (!session_init(&self->session)) {
        fail(self, "memory is exhausted");
    } else if (!resumes &&
               !transport_connect(self->current.transport, self->current.to, self->turn / self->address_count)) {
        fail(self, transport_error(self->current.transport));
    } else {
        /* The connection's earlier session has passed the preface on. */
        if (resumes) session_sent(&self->session, sizeof(frame_preface));
        if (self->token[0] != 0) authenticate(self);
    }
    self->session.request_flags = FRAME_FLAG_ROUTED;
    return true;
}

void channel_leave(channel *self) {
    if (self->session.phase == SESSION_ENDED) return;
    session_end(&self->session, SHARDKV_UNAVAILABLE, "the node does not serve requests");
    if (!self->has_heard && !has_late(self)) swap_connections(self);
}

/* Advances the late handshake. If its node speaks before that of the session, the session makes way. */
static void check_late(channel *self, int64_t now_ms) {
    if (!has_late(self)) return;
    transport *late = self->late.transport;
    bool is_served = self->is_verified && self->session.phase != SESSION_ENDED;
    bool is_wanted = !is_served && now_ms - self->late.begun_ms < HANDSHAKE_MS;
    ssize_t arrived = is_wanted && transport_send(late) >= 0 ? transport_peek(late) : -1;
    self->is_late_ready = arrived > 0;
    if (arrived < 0) transport_disconnect(late);
    if (arrived > 0) session_end(&self->session, SHARDKV_UNAVAILABLE, "another handshake has finished first");
}

static void verify(channel *self, const Kv__Hello *hello) {
    bool is_other = self->cluster[0] != 0 && strncmp(self->cluster, hello->cluster, sizeof(self->cluster) - 1) != 0;
    if (is_other && (self->is_lasting || hello->lineage != self->lineage)) {
        fail(self, "the node belongs to another cluster; if the cluster was rebuilt, open a new client");
    } else {
        snprintf(self->cluster, sizeof(self->cluster), "%s", hello->cluster);
        self->lineage = hello->lineage;
        if (hello->lineage == 0) self->is_lasting = true;
        self->is_verified = true;
    }
}

/* Returns false if nothing has arrived. */
static bool receive(channel *self) {
    if (self->session.phase == SESSION_ENDED) return false;
    size_t size;
    uint8_t *room = session_room(&self->session, &size);
    ssize_t count = room != NULL ? transport_receive(self->current.transport, room, size) : -1;
    if (count < 0) fail(self, room != NULL ? transport_error(self->current.transport) : "memory is exhausted");
    if (count <= 0) return false;
    self->has_heard = true;
    session_received(&self->session, (size_t)count);
    if (!self->is_verified && self->session.hello != NULL) verify(self, self->session.hello);
    return true;
}

static bool may_send(const channel *self) {
    const outgoing *frame = self->session.out.first;
    return frame != NULL && (self->is_verified || frame->call == NULL);
}

/* Returns false if nothing was sent. */
static bool send_some(channel *self, int64_t now_ms) {
    if (self->session.phase == SESSION_ENDED) return false;
    for (size_t taken = 1; taken > 0 && may_send(self);) {
        struct iovec piece;
        session_gather(&self->session, &piece, 1, now_ms);
        taken = transport_buffer(self->current.transport, piece.iov_base, piece.iov_len);
        session_sent(&self->session, taken);
    }
    ssize_t count = transport_send(self->current.transport);
    if (count < 0) fail(self, transport_error(self->current.transport));
    return count > 0;
}

void channel_process(channel *self, int64_t now_ms) {
    /* Reading comes first, so that no write is put in doubt by a connection that the server has already closed. */
    for (int count = 0; count < MAX_RECEIVES && receive(self); count++) continue;
    check_late(self, now_ms);
    self->processed_ms = now_ms;
    session_expire(&self->session, now_ms);
    while (send_some(self, now_ms)) continue;
    session_deliver(&self->session);
    if (self->session.phase == SESSION_ENDED) transport_disconnect(self->current.transport);
}

int channel_fd(const channel *self) { return transport_fd(self->current.transport); }

short channel_events(const channel *self) { return transport_events(self->current.transport, may_send(self)); }

int64_t channel_due_ms(const channel *self) {
    if (self->session.failed.count > 0) return 0;
    int64_t check_ms = has_late(self) && !self->is_late_ready ? self->processed_ms + LATE_CHECK_MS : INT64_MAX;
    return check_ms < self->session.next_deadline_ms ? check_ms : self->session.next_deadline_ms;
}
