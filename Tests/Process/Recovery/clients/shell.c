// The commands `incr KEY` and `get KEY` of `shardkv shell`, by the C client: shell [TIMEOUT_SECONDS]
//
// `lock KEY` waits briefly for a lock.
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "shardkv.h"

static void print_error(shardkv_client *client) {
    const shardkv_status *status = shardkv_last_status(client);
    printf("ERROR %s %s\n", shardkv_code_name(status->code), status->message);
}

static void on_increment(const Kv__WriteResponse *response, void *client) {
    if (response == NULL) print_error(client);
    else printf("%" PRId64 "\n", response->counter);
}

static void on_get(const Kv__GetResponse *response, void *client) {
    if (response == NULL) print_error(client);
    else if (!response->was_found) puts("(nil)");
    else printf("%.*s\n", (int)response->value.len, response->value.data);
}

static void on_lock(const Kv__WriteResponse *response, void *client) {
    if (response == NULL) print_error(client);
    else puts(response->condition_failed ? "BUSY" : "OK");
}

int main(int count, char **arguments) {
    char error[256], command[8], name[256];
    shardkv_client *client = shardkv_open(NULL, error, sizeof(error));
    if (client == NULL) return fputs(error, stderr), 1;
    if (count > 1) {
        shardkv_set_timeout(client, 1000 * atoi(arguments[1]));
        shardkv_set_attempt_timeout(client, 1000 * atoi(arguments[1]));
    }
    while (scanf("%7s %255s", command, name) == 2) {
        ProtobufCBinaryData key = {.len = strlen(name), .data = (uint8_t *)name};
        Kv__GetRequest get = KV__GET_REQUEST__INIT;
        Kv__IncrementRequest increment = KV__INCREMENT_REQUEST__INIT;
        Kv__LockRequest lock = KV__LOCK_REQUEST__INIT;
        get.key = increment.key = lock.key = lock.owner = key;
        lock.ttl_ms = lock.wait_ms = 1000;
        increment.amount = 1;
        if (strcmp(command, "get") == 0) kv__kv__get(shardkv_service(client), &get, on_get, client);
        else if (strcmp(command, "lock") == 0) kv__kv__lock(shardkv_service(client), &lock, on_lock, client);
        else kv__kv__increment(shardkv_service(client), &increment, on_increment, client);
        shardkv_wait(client);
        fflush(stdout);
    }
    shardkv_close(client);
}
