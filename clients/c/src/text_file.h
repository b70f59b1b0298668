/* Text files that people write: UTF-8, with or without a byte order mark. */
#ifndef SHARDKV_TEXT_FILE_H
#define SHARDKV_TEXT_FILE_H

#include <stddef.h>

enum { MAX_TOKEN_FILE_BYTES = 4 << 10, MAX_PEM_FILE_BYTES = 1 << 20, MAX_MAP_FILE_BYTES = 128 << 20 };

/* Returns the text without its byte order mark, which the caller frees. Or returns NULL, and writes a message that
 * begins with the path. */
char *text_file_read(const char *path, size_t max_bytes, char *error, size_t error_size);

#endif
