#include "url.h"

#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#define HOST_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-"

/* Returns the text behind the address, or NULL if there is no address. */
static const char *parse_address(const char *text, address *parsed) {
    *parsed = (address){.port = "9000"};
    bool is_ipv6 = *text == '[';
    text += is_ipv6;
    size_t length = strspn(text, is_ipv6 ? HOST_CHARACTERS ":%" : HOST_CHARACTERS);
    if (length == 0 || length >= sizeof(parsed->host)) return NULL;
    memcpy(parsed->host, text, length);
    text += length;
    if (is_ipv6 && *text++ != ']') return NULL;
    if (*text != ':') return text;
    length = strspn(++text, "0123456789");
    if (length >= sizeof(parsed->port)) return NULL;
    memcpy(parsed->port, text, length);
    parsed->port[length] = 0;
    int port = atoi(parsed->port);
    return port >= 1 && port <= 65535 ? text + length : NULL;
}

size_t url_parse(const char *url, address *addresses) {
    static const char scheme[] = "shardkv://";
    if (strncasecmp(url, scheme, strlen(scheme)) != 0) return 0;
    size_t count = 0;
    for (url += strlen(scheme);; url++) {
        address unused;
        url = parse_address(url, addresses != NULL ? &addresses[count] : &unused);
        if (url == NULL) return 0;
        count++;
        if (*url != ',') break;
    }
    if (*url == '/') url++;
    /* The option is for other clients that share the URL. This one always asks for routing. */
    return *url == 0 || strcmp(url, "?routed=true") == 0 || strcmp(url, "?routed=false") == 0 ? count : 0;
}
