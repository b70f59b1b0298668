/* A non-blocking byte stream to one node at a time: TCP, with or without TLS. */
#ifndef SHARDKV_TRANSPORT_H
#define SHARDKV_TRANSPORT_H

#include <stdbool.h>
#include <sys/types.h>

#include "url.h"

typedef struct transport transport;

/* NULL if memory is exhausted. */
transport *transport_create(void);
void transport_free(transport *self);
/* Why the last function failed. */
const char *transport_error(const transport *self);

/* Makes all connections use TLS. `ca`, `certificate` and `key` are PEM files; the last two may both be NULL.
 * A server's certificate must have `name`, or the host that is dialled if that is NULL. */
bool transport_use_tls(transport *self, const char *ca, const char *certificate, const char *key, const char *name);

/* Begins to connect. If the host has several IP addresses, `turn` chooses among them. */
bool transport_connect(transport *self, const address *to, size_t turn);
void transport_disconnect(transport *self);

/* For poll(); -1 = not connected. */
int transport_fd(const transport *self);
short transport_events(const transport *self, bool has_more_to_send);

/* Copies as many of the bytes as fit into the send buffer, and returns their number. */
size_t transport_buffer(transport *self, const void *bytes, size_t count);
/* Both return the number of bytes moved, 0 if none can move now, and -1 if the connection has failed. */
ssize_t transport_send(transport *self);
/* `size` must be at least 16 KiB, a whole TLS record: poll() does not see bytes that remain inside OpenSSL. */
ssize_t transport_receive(transport *self, void *room, size_t size);
/* Whether `transport_receive` would return bytes: 1 or 0, and -1 if the connection has failed. */
ssize_t transport_peek(transport *self);

#endif
