#include "shardkv.h"

#include <string.h>

uint32_t shardkv_hash(const void *key, size_t length) {
    const uint8_t *bytes = key;
    uint32_t hash = 2166136261u;
    for (size_t index = 0; index < length; index++) {
        hash *= 16777619u;
        hash ^= bytes[index];
    }
    return hash;
}

uint32_t shardkv_shard(const void *key, size_t length, uint32_t shard_count, bool hash_tags) {
    const uint8_t *bytes = key;
    const uint8_t *open = hash_tags && length > 0 ? memchr(bytes, '{', length) : NULL;
    const uint8_t *close = open != NULL ? memchr(open, '}', length - (size_t)(open - bytes)) : NULL;
    if (close != NULL && close > open + 1) {
        bytes = open + 1;
        length = (size_t)(close - bytes);
    }
    return shardkv_hash(bytes, length) % shard_count + 1;
}
