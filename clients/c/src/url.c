#include "url.h"

#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

/* Returns the text behind the address, or NULL if there is no address. */
static const char *parse_address(const char *text, address *parsed) {
    *parsed = (address){.port = "9000"};
    bool is_ipv6 = *text == '[';
    text += is_ipv6;
    size_t length = strcspn(text, is_ipv6 ? "]" : ":,/?@# \t\n");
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

/* Returns the text behind the name of a member of a JSON object, or "" if there is no such member. */
static const char *behind_name(const char *object, const char *quoted_name) {
    const char *name = strstr(object, quoted_name);
    return name != NULL ? name + strlen(quoted_name) : "";
}

/* Whether a JSON object such as {"address": "a", "port": 9000} has this address. */
static bool is_node_at(const char *object, const address *wanted) {
    address node;
    const char *host = behind_name(object, "\"address\"");
    bool has_brackets = sscanf(host, " : \"[%255[^]\"]", node.host) == 1;
    if (!has_brackets && sscanf(host, " : \"%255[^\"]", node.host) != 1) return false;
    if (sscanf(behind_name(object, "\"port\""), " : %5[0-9]", node.port) != 1) return false;
    return strcmp(node.host, wanted->host) == 0 && atoi(node.port) == atoi(wanted->port);
}

/* The nodes are the only objects of a map that have an address, and they contain no other object. */
static bool has_node_at(FILE *map, const address *wanted) {
    char *text = NULL;
    size_t capacity = 0;
    bool is_found = false;
    rewind(map);
    while (!is_found && getdelim(&text, &capacity, '}', map) > 0) {
        const char *object = strrchr(text, '{');
        is_found = object != NULL && is_node_at(object, wanted);
    }
    free(text);
    return is_found;
}

bool url_is_in_map(const address *addresses, size_t count, const char *path) {
    FILE *map = fopen(path, "re");
    if (map == NULL) return false;
    size_t found = 0;
    while (found < count && has_node_at(map, &addresses[found])) found++;
    fclose(map);
    return found == count;
}
