/* Increments counters and competes for locks without end, at SHARDKV_URL. grpc_faults.py explains the output. */
#include <err.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "shardkv.h"

static shardkv_client *open_client(void) {
    char error[256];
    shardkv_client *client = shardkv_open(NULL, error, sizeof(error));
    if (client == NULL) errx(1, "%s", error);
    shardkv_set_timeout(client, 15000);
    return client;
}

static ProtobufCBinaryData bytes(char *text) { return (ProtobufCBinaryData){strlen(text), (uint8_t *)text}; }

static int64_t now_ns(void) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    return now.tv_sec * INT64_C(1000000000) + now.tv_nsec;
}

static shardkv_code outcome(shardkv_client *client) {
    shardkv_wait(client);
    return shardkv_last_status(client)->code;
}

/* Only the numbers of the copy stay valid. */
static void keep(const Kv__WriteResponse *response, void *copy) {
    if (response != NULL) *(Kv__WriteResponse *)copy = *response;
}

static void ignore(const Kv__DeleteResponse *response, void *data) { (void)response, (void)data; }

static void report_unknown(const Kv__GetResponse *response, void *key) {
    if (response != NULL) printf("unknown %s %.*s\n", (char *)key, (int)response->value.len, response->value.data);
}

static void *count(void *key) {
    shardkv_client *client = open_client();
    Kv__IncrementRequest increment = KV__INCREMENT_REQUEST__INIT;
    Kv__GetRequest get = KV__GET_REQUEST__INIT;
    increment.key = get.key = bytes(key);
    increment.amount = 1;
    for (Kv__WriteResponse answer;; usleep(100000)) {
        kv__kv__increment(shardkv_service(client), &increment, keep, &answer);
        shardkv_code code = outcome(client);
        if (code == SHARDKV_OK) {
            printf("counted %s %" PRId64 "\n", (char *)key, answer.counter);
        } else if (code == SHARDKV_UNKNOWN) {
            sleep(1);
            kv__kv__get(shardkv_service(client), &get, report_unknown, key);
            code = outcome(client);
        }
        if (code != SHARDKV_OK) errx(1, "%s", shardkv_last_status(client)->message);
    }
}

typedef struct {
    char *key;
    int64_t ttl_ms;
    int steps;
} contest;

/* Waits for the lock, and holds it for the contest's steps, or until it is lost. */
static void take_turn(shardkv_client *client, const contest *rules, Kv__Condition *is_ours) {
    Kv__LockRequest lock = KV__LOCK_REQUEST__INIT;
    Kv__TouchRequest touch = KV__TOUCH_REQUEST__INIT;
    lock.key = touch.key = bytes(rules->key);
    lock.ttl_ms = touch.ttl_ms = rules->ttl_ms;
    lock.owner = is_ours->value;
    lock.wait_ms = 500;
    touch.condition = is_ours;
    Kv__WriteResponse grant, renewal;
    int64_t sent, moment, ttl_ns = rules->ttl_ms * 1000000;
    do {
        sent = now_ns();
        kv__kv__lock(shardkv_service(client), &lock, keep, &grant);
        if (outcome(client) != SHARDKV_OK) return;
        lock.ticket = grant.ticket;
    } while (grant.condition_failed);
    for (int step = 0; step < rules->steps && (moment = now_ns()) < sent + ttl_ns; step++, usleep(50000)) {
        printf("held %s %" PRIu64 " %" PRId64 "\n", rules->key, grant.version, moment);
        if (moment < sent + ttl_ns / 3) continue;
        kv__kv__touch(shardkv_service(client), &touch, keep, &renewal);
        if (outcome(client) != SHARDKV_OK) continue;
        if (renewal.condition_failed) return;
        sent = moment;
    }
}

static void *compete(void *data) {
    const contest *rules = data;
    for (shardkv_client *client = open_client();; usleep(500000)) {
        char owner[32];
        snprintf(owner, sizeof(owner), "c-%" PRId64, now_ns());
        Kv__Condition is_ours = KV__CONDITION__INIT;
        is_ours.test_case = KV__CONDITION__TEST_VALUE;
        is_ours.value = bytes(owner);
        take_turn(client, rules, &is_ours);
        Kv__DeleteRequest release = KV__DELETE_REQUEST__INIT;
        release.key = bytes(rules->key);
        release.condition = &is_ours;
        kv__kv__delete(shardkv_service(client), &release, ignore, NULL);
        shardkv_wait(client);
    }
    return NULL;
}

int main(void) {
    setlinebuf(stdout);
    pthread_t thread;
    char *keys[] = {"c-0", "c-1", "c-2", "c-3", "c-4", "c-5"};
    for (int index = 0; index < 6; index++) pthread_create(&thread, NULL, count, keys[index]);
    pthread_create(&thread, NULL, compete, &(contest){"turns", 3000, 30});
    compete(&(contest){"kept", 90000, 1000000});
}
