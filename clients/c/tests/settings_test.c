/* A file or a variable that a person writes is read as its clean form, or refused with the cause. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "support.h"
#include "token.h"

#define TOKEN "shardkv_0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
#define MARK "\xEF\xBB\xBF"
#define NODES "\"nodes\": {\"Port\": {\"port\": 1, \"x\": {\"Port\": \"}\\\"\"}, \"address\": \"[::1]\"}}"

static char path[] = "/tmp/shardkv-settings-XXXXXX";

static void write_file(const char *bytes, size_t count) {
    FILE *file = fopen(path, "w");
    CHECK(file != NULL && fwrite(bytes, 1, count, file) == count && fclose(file) == 0);
}

/* Why no client opens while the variable has this value; "" if one does. */
static const char *refusal_of(const char *variable, const char *value) {
    static char error[512];
    error[0] = 0;
    setenv(variable, value, 1);
    shardkv_close(shardkv_open(NULL, error, sizeof(error)));
    unsetenv(variable);
    return error;
}

static const char *refusal_of_file(const char *variable, const char *text) {
    write_file(text, strlen(text));
    return refusal_of(variable, path);
}

static void files_are_limited_utf8_text(void) {
    static const char *const variables[] = {"SHARDKV_TOKEN_FILE", "SHARDKV_TLS_CA", "SHARDKV_SHARDMAP"};
    for (size_t index = 0; index < sizeof(variables) / sizeof(*variables); index++) {
        CHECK(strstr(refusal_of_file(variables[index], "gr\xFCn"), "save it as UTF-8") != NULL);
        write_file("{\0}\0", 4);
        CHECK(strstr(refusal_of(variables[index], path), "save it as UTF-8") != NULL);
        CHECK(strstr(refusal_of(variables[index], "/dev/zero"), "/dev/zero: larger than") != NULL);
        CHECK(strstr(refusal_of(variables[index], "/"), "/: Is a directory") != NULL);
    }
}

static void a_token_stands_alone(void) {
    static const char saved[] = MARK " " TOKEN "\r\n";
    char token[TOKEN_LENGTH + 1];
    write_file(saved, strlen(saved));
    setenv("SHARDKV_TOKEN_FILE", path, 1);
    CHECK(token_find(NULL, token, NULL, 0) && strcmp(token, TOKEN) == 0);
    CHECK(token_find("", token, NULL, 0) && token[0] == 0);
    CHECK(strstr(refusal_of_file("SHARDKV_TOKEN_FILE", ""), "only a token") != NULL);
    CHECK(strstr(refusal_of("SHARDKV_TOKEN", TOKEN "\n" TOKEN), "SHARDKV_TOKEN must contain only a token") != NULL);
    CHECK(strstr(refusal_of("SHARDKV_TOKEN", "shardkv_1"), "only a token") != NULL);
}

static void a_map_must_list_the_addresses(void) {
    CHECK(strstr(refusal_of_file("SHARDKV_SHARDMAP", "{" NODES "}"), "set SHARDKV_URL") != NULL);
    setenv("SHARDKV_URL", "shardkv://[::1]:1", 1);
    CHECK(refusal_of_file("SHARDKV_SHARDMAP", MARK "{\"Zone\": \"hashtags\",\r\n" NODES "}")[0] == 0);
    CHECK(strstr(refusal_of_file("SHARDKV_SHARDMAP", "{" NODES ", \"hash_tags\": true}"), "\"hashTags\"") != NULL);
    CHECK(strstr(refusal_of_file("SHARDKV_SHARDMAP", "{\"nodes\": {\"a\": {\"Port\": 1}}}"), "\"port\"") != NULL);
    CHECK(strstr(refusal_of_file("SHARDKV_SHARDMAP", "{\"nodes\\"), "no node is at") != NULL);
    setenv("SHARDKV_URL", "shardkv://[::1]:1,[::1]:2", 1);
    CHECK(strstr(refusal_of_file("SHARDKV_SHARDMAP", "{" NODES "}"), "no node is at ::1:2") != NULL);
}

int main(int count, char **arguments) {
    (void)count;
    CHECK(clearenv() == 0 && close(mkstemp(path)) == 0);
    RUN(files_are_limited_utf8_text);
    RUN(a_token_stands_alone);
    RUN(a_map_must_list_the_addresses);
    unlink(path);
    tests_passed(arguments[0]);
}
