/* A session with one node of a cluster. When it has ended, the next one goes to the next address.
 *
 * A slow node needs more time for its handshake, but only a new connection escapes a hung one. So one late handshake is
 * kept beside the session, and replaces it if its node speaks first. */
#ifndef SHARDKV_CHANNEL_H
#define SHARDKV_CHANNEL_H

#include "session.h"

typedef struct channel channel;

/* The arguments and errors are those of shardkv_open. */
channel *channel_create(shardkv_options options, char *error, size_t error_size);
/* No call may be left in its session. */
void channel_free(channel *self);

/* Always the same pointer. The session has ended until `channel_connect`. */
session *channel_session(channel *self);
/* Replaces a session that has ended, and returns whether it did. Must not run within a closure. */
bool channel_connect(channel *self, int64_t now_ms);
/* Ends the session, because its node does not serve requests. */
void channel_leave(channel *self);
/* Moves the bytes that can move without blocking, and runs the closures of the session's calls that have ended. */
void channel_process(channel *self, int64_t now_ms);

int channel_fd(const channel *self);
short channel_events(const channel *self);
/* When `channel_process` is due without an event. */
int64_t channel_due_ms(const channel *self);

#endif
