/* Sets a key and gets it again: example KEY VALUE
 * SHARDKV_URL, SHARDKV_TLS_CA and SHARDKV_TOKEN say how to reach the cluster. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "shardkv.h"

static shardkv_client *client;

static void fail(void) {
    const shardkv_status *status = shardkv_last_status(client);
    fprintf(stderr, "%s: %s\n", shardkv_code_name(status->code), status->message);
    exit(1);
}

static void on_set(const Kv__SetResponse *response, void *data) {
    (void)data;
    if (response == NULL) fail();
}

static void on_get(const Kv__GetResponse *response, void *data) {
    (void)data;
    if (response == NULL) fail();
    fwrite(response->value.data, 1, response->value.len, stdout);
    puts(response->was_found ? "" : "(nil)");
}

int main(int count, char **arguments) {
    if (count != 3) return 2;
    char error[256];
    client = shardkv_open(NULL, error, sizeof(error));
    if (client == NULL) {
        fprintf(stderr, "%s\n", error);
        exit(2);
    }
    ProtobufCBinaryData key = {.len = strlen(arguments[1]), .data = (uint8_t *)arguments[1]};
    Kv__SetRequest set = KV__SET_REQUEST__INIT;
    set.key = key;
    set.value = (ProtobufCBinaryData){.len = strlen(arguments[2]), .data = (uint8_t *)arguments[2]};
    Kv__GetRequest get = KV__GET_REQUEST__INIT;
    get.key = key;

    kv__kv__set(shardkv_service(client), &set, on_set, NULL);
    shardkv_wait(client);
    kv__kv__get(shardkv_service(client), &get, on_get, NULL);
    shardkv_wait(client);
    shardkv_close(client);
}
