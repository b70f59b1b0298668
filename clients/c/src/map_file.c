#include "map_file.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "text_file.h"

/* How many brackets are open at a field of the map, and at one of a node. */
enum { MAP_DEPTH = 1, NODE_DEPTH = 3 };

static const char *const map_fields[] = {"epoch", "numShards", "hashTags", "minMembers", "nodes", "shards", NULL};
static const char *const node_fields[] = {"address", "port", "zone", NULL};

/* A part of the file's text. */
typedef struct {
    const char *start;
    size_t length;
} span;

static bool equals(span text, const char *other) {
    return strlen(other) == text.length && memcmp(text.start, other, text.length) == 0;
}

static const char *skip_spaces(const char *text) { return text + strspn(text, " \t\r\n"); }

/* The content of the JSON string whose opening quote this is. */
static span string_at(const char *quote) {
    const char *end = quote + 1;
    while (*end != 0 && *end != '"') end += end[0] == '\\' && end[1] != 0 ? 2 : 1;
    return (span){quote + 1, (size_t)(end - quote - 1)};
}

static bool differs_only_in_spelling(span name, const char *known) {
    if (equals(name, known)) return false;
    for (size_t index = 0; index < name.length; index++) {
        unsigned char letter = (unsigned char)name.start[index];
        if (strchr("_- ", letter) == NULL && tolower(letter) != tolower(*known++)) return false;
    }
    return *known == 0;
}

/* The known field that this name misspells, or NULL. */
static const char *field_misspelled_by(span name, const char *const *known) {
    while (*known != NULL && !differs_only_in_spelling(name, *known)) known++;
    return *known;
}

static span host_at(const char *value) {
    span host = *value == '"' ? string_at(value) : (span){value, 0};
    bool has_brackets = host.length > 2 && host.start[0] == '[' && host.start[host.length - 1] == ']';
    return has_brackets ? (span){host.start + 1, host.length - 2} : host;
}

static bool lists(const char *path, const char *text, const address *wanted, char *error, size_t error_size) {
    int depth = 0;
    bool is_in_nodes = false, has_host = false, has_port = false, is_found = false;
    for (const char *next = text; *next != 0; next++) {
        if (*next == '{' || *next == '[') {
            if (++depth == NODE_DEPTH) has_host = has_port = false;
        } else if (*next == '}' || *next == ']') {
            if (depth-- == NODE_DEPTH && has_host && has_port) is_found = true;
        } else if (*next == '"') {
            span name = string_at(next);
            next = name.start + name.length;
            if (*next == 0) break;
            const char *colon = skip_spaces(next + 1);
            bool is_of_node = depth == NODE_DEPTH && is_in_nodes;
            if (*colon != ':' || (depth != MAP_DEPTH && !is_of_node)) continue;
            const char *meant = field_misspelled_by(name, is_of_node ? node_fields : map_fields);
            if (meant != NULL) {
                snprintf(error, error_size, "%s: the field \"%.*s\" must be spelled \"%s\"", path, (int)name.length,
                         name.start, meant);
                return false;
            }
            const char *value = skip_spaces(colon + 1);
            if (!is_of_node) {
                is_in_nodes = equals(name, "nodes");
            } else if (equals(name, "address")) {
                has_host = equals(host_at(value), wanted->host);
            } else if (equals(name, "port")) {
                has_port = strtol(value, NULL, 10) == atoi(wanted->port);
            }
        }
    }
    if (!is_found) snprintf(error, error_size, "%s: no node is at %s:%s", path, wanted->host, wanted->port);
    return is_found;
}

bool map_file_lists(const char *path, const address *addresses, size_t count, char *error, size_t error_size) {
    char *text = text_file_read(path, MAX_MAP_FILE_BYTES, error, error_size);
    if (text == NULL) return false;
    size_t found = 0;
    while (found < count && lists(path, text, &addresses[found], error, error_size)) found++;
    free(text);
    return found == count;
}
