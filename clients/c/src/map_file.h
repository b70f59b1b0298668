/* A shard map's file. The client only compares its nodes with the URL. */
#ifndef SHARDKV_MAP_FILE_H
#define SHARDKV_MAP_FILE_H

#include <stdbool.h>
#include <stddef.h>

#include "url.h"

/* Whether the map lists all of these addresses. If not, it writes a message that begins with the path. */
bool map_file_lists(const char *path, const address *addresses, size_t count, char *error, size_t error_size);

#endif
