/* The addresses of a cluster's URL. */
#ifndef SHARDKV_URL_H
#define SHARDKV_URL_H

#include <stddef.h>

typedef struct {
    char host[256];
    char port[6];
} address;

/* Parses shardkv://HOST[:PORT],… and returns the number of addresses; 0 = the URL is malformed.
 * With `addresses` NULL it only counts them. */
size_t url_parse(const char *url, address *addresses);

#endif
