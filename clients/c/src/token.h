/* The client's token, from its options or else from the environment. */
#ifndef SHARDKV_TOKEN_H
#define SHARDKV_TOKEN_H

#include <stdbool.h>
#include <stddef.h>

enum { TOKEN_LENGTH = 72 };

/* Writes the token, or an empty text for none. `option` is that of shardkv_options. Returns false with a message if
 * the token or its file is unusable. */
bool token_find(const char *option, char token[TOKEN_LENGTH + 1], char *error, size_t error_size);

#endif
