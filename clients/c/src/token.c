#include "token.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "text_file.h"

static const char prefix[] = "shardkv_";

static const char *skip_spaces(const char *text) { return text + strspn(text, " \t\r\n"); }

/* `source` names the text in the message. */
static bool parse(const char *text, const char *source, char token[TOKEN_LENGTH + 1], char *error, size_t error_size) {
    text = skip_spaces(text);
    if (strncmp(text, prefix, strlen(prefix)) != 0 ||
        strspn(text + strlen(prefix), "0123456789abcdefABCDEF") != TOKEN_LENGTH - strlen(prefix) ||
        *skip_spaces(text + TOKEN_LENGTH) != 0) {
        snprintf(error, error_size, "%s must contain only a token: %s and 64 hexadecimal digits", source, prefix);
        return false;
    }
    memcpy(token, text, TOKEN_LENGTH);
    token[TOKEN_LENGTH] = 0;
    return true;
}

bool token_find(const char *option, char token[TOKEN_LENGTH + 1], char *error, size_t error_size) {
    token[0] = 0;
    if (option != NULL) return *skip_spaces(option) == 0 || parse(option, "the option token", token, error, error_size);
    const char *given = getenv("SHARDKV_TOKEN");
    if (given != NULL && *skip_spaces(given) != 0) return parse(given, "SHARDKV_TOKEN", token, error, error_size);
    const char *path = getenv("SHARDKV_TOKEN_FILE");
    if (path == NULL || *path == 0) return true;
    char *text = text_file_read(path, MAX_TOKEN_FILE_BYTES, error, error_size);
    bool is_valid = text != NULL && parse(text, path, token, error, error_size);
    free(text);
    return is_valid;
}
