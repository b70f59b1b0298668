#include "options.h"

#include <getopt.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static const char usage[] =
    "usage: load-generator COMMAND --protocol kv|resp|etcd --port N [options]\n"
    "\n"
    "commands\n"
    "  run        closed loop: each connection sends --depth requests, waits for the replies, repeats;\n"
    "             with --rate: open loop, latencies count from the moment a request was due\n"
    "  load       sets the keys first, first + stride, … once each\n"
    "  delete     deletes the keys first, first + stride, … once each\n"
    "  wait       waits until the server answers a request\n"
    "\n"
    "options (defaults in brackets)\n"
    "  --host ADDRESS [127.0.0.1]       --pid PID,PID,…: count the CPU time of these processes\n"
    "  --shards N [1]                   each connection counts its calls for each shard (kv)\n"
    "  --primaries N,N,…                the port of each shard's primary, in place of --shards. Each of the\n"
    "                                   --connections is then a client that connects to every node\n"
    "  --replicas N,N,…                 with --primaries: more nodes. Gets go to any node, so all need all shards\n"
    "  --tls: speak TLS, and accept any certificate (not for wait)\n"
    "  --token TOKEN                    each connection authenticates before the run (kv, resp)\n"
    "  --get-percent N [100]            the other requests are Sets\n"
    "  --increment: all requests add 1 to a counter (kv, resp)\n"
    "  --application                    60 % get-and-touch, 20 % Sets, 10 % increments, 10 % locks. A client that\n"
    "                                   holds a lock releases it with its next request. Needs --ttl-ms (kv, resp)\n"
    "  --wait none|replicas             each write is followed by WAIT 2 (resp)\n"
    "  --slack-ms N [0]                 of each Touch; a Set adds it to its TTL (kv)\n"
    "  --keys N [100000]                --distribution uniform|zipf|sequential [uniform]\n"
    "  --first N [0]                    --stride N [1]: of sequential keys\n"
    "  --value-bytes N or MIN-MAX [32]  --size-salt N [0]: another one gives each key another size\n"
    "  --connections N [16]             --depth N [1]\n"
    "  --rate N: requests per second    --requests N: end after so many\n"
    "  --seconds N [1]                  --warmup N [0.1]: seconds before counting\n"
    "  --repeat: stay connected after the run; each SIGUSR1 starts another one, which prints another line\n"
    "  --ttl-ms N [0 = none]            --ttl-spread-ms N [0]: keys live up to so much longer (kv)\n"
    "  --view N [0 = none]              the view that writes name; without one a replica forwards them (kv)\n"
    "  --seed N [1]                     --time-limit SECONDS: give up [seconds + 15; load, delete: 600]\n"
    "\n"
    "Prints one line of JSON. Exit status: 0 all replies right, 1 some were wrong, 2 could not run, 3 time limit.\n";

static _Noreturn void fail(const char *what, const char *value) {
    fprintf(stderr, "load-generator: %s: %s\n", what, value);
    exit(2);
}

static double number(const char *text, double min, double max) {
    char *end;
    double value = strtod(text, &end);
    if (end == text || *end != 0 || !(value >= min && value <= max)) fail("not a number in range", text);
    return value;
}

static uint64_t whole(const char *text, double min, double max) { return (uint64_t)number(text, min, max); }

static ValueSizes sizes(char *text) {
    char *dash = strchr(text, '-');
    if (dash != NULL) *dash = 0;
    ValueSizes sizes = { .min = (uint32_t)whole(text, 0, 64 << 20) };
    sizes.max = dash == NULL ? sizes.min : (uint32_t)whole(dash + 1, sizes.min, 64 << 20);
    return sizes;
}

static int index_of(const char *name, const char *const *names, int count) {
    for (int index = 0; index < count; index++) {
        if (strcmp(name, names[index]) == 0) return index;
    }
    fail("unknown", name);
}

enum {
    OPTION_PROTOCOL = 256, OPTION_HOST, OPTION_PORT, OPTION_PID, OPTION_GET_PERCENT, OPTION_KEYS, OPTION_FIRST,
    OPTION_STRIDE, OPTION_DISTRIBUTION, OPTION_VALUE_BYTES, OPTION_SIZE_SALT, OPTION_CONNECTIONS, OPTION_DEPTH,
    OPTION_RATE, OPTION_SECONDS, OPTION_WARMUP, OPTION_REQUESTS, OPTION_TTL, OPTION_TTL_SPREAD, OPTION_VIEW, OPTION_SEED,
    OPTION_TIME_LIMIT, OPTION_SHARDS, OPTION_PRIMARIES, OPTION_REPLICAS, OPTION_TLS, OPTION_INCREMENT, OPTION_HELP,
    OPTION_TOKEN, OPTION_APPLICATION, OPTION_WAIT, OPTION_REPEAT, OPTION_SLACK,
};

static const struct option long_options[] = {
    { "protocol", required_argument, NULL, OPTION_PROTOCOL },
    { "host", required_argument, NULL, OPTION_HOST },
    { "port", required_argument, NULL, OPTION_PORT },
    { "shards", required_argument, NULL, OPTION_SHARDS },
    { "primaries", required_argument, NULL, OPTION_PRIMARIES },
    { "replicas", required_argument, NULL, OPTION_REPLICAS },
    { "tls", no_argument, NULL, OPTION_TLS },
    { "token", required_argument, NULL, OPTION_TOKEN },
    { "increment", no_argument, NULL, OPTION_INCREMENT },
    { "application", no_argument, NULL, OPTION_APPLICATION },
    { "wait", required_argument, NULL, OPTION_WAIT },
    { "repeat", no_argument, NULL, OPTION_REPEAT },
    { "pid", required_argument, NULL, OPTION_PID },
    { "get-percent", required_argument, NULL, OPTION_GET_PERCENT },
    { "keys", required_argument, NULL, OPTION_KEYS },
    { "first", required_argument, NULL, OPTION_FIRST },
    { "stride", required_argument, NULL, OPTION_STRIDE },
    { "distribution", required_argument, NULL, OPTION_DISTRIBUTION },
    { "value-bytes", required_argument, NULL, OPTION_VALUE_BYTES },
    { "size-salt", required_argument, NULL, OPTION_SIZE_SALT },
    { "connections", required_argument, NULL, OPTION_CONNECTIONS },
    { "depth", required_argument, NULL, OPTION_DEPTH },
    { "rate", required_argument, NULL, OPTION_RATE },
    { "seconds", required_argument, NULL, OPTION_SECONDS },
    { "warmup", required_argument, NULL, OPTION_WARMUP },
    { "requests", required_argument, NULL, OPTION_REQUESTS },
    { "ttl-ms", required_argument, NULL, OPTION_TTL },
    { "ttl-spread-ms", required_argument, NULL, OPTION_TTL_SPREAD },
    { "slack-ms", required_argument, NULL, OPTION_SLACK },
    { "view", required_argument, NULL, OPTION_VIEW },
    { "seed", required_argument, NULL, OPTION_SEED },
    { "time-limit", required_argument, NULL, OPTION_TIME_LIMIT },
    { "help", no_argument, NULL, OPTION_HELP },
    { 0 },
};

/// The place of a port among the nodes. A new one is added.
static uint8_t node_at(Options *options, const char *text) {
    uint16_t port = (uint16_t)whole(text, 1, 65535);
    uint8_t place = 0;
    while (place < options->port_count && options->ports[place] != port) place++;
    if (place == MAX_PORTS) fail("too many ports", text);
    if (place == options->port_count) options->ports[options->port_count++] = port;
    return place;
}

static void apply(Options *options, int option, char *value, uint64_t *salt) {
    static const char *const distributions[] = { "uniform", "zipf", "sequential" };
    static const char *const waits[] = { "none", "replicas" };
    const double many = 4294967295;
    switch (option) {
    case OPTION_PROTOCOL:
        options->protocol = protocol_named(value);
        if (options->protocol == NULL) fail("unknown protocol", value);
        break;
    case OPTION_HOST: options->host = value; break;
    case OPTION_PORT: options->port = (uint16_t)whole(value, 1, 65535); break;
    case OPTION_SHARDS:
        if (options->primaries == NULL) options->shards = (uint32_t)whole(value, 1, 1 << 20);
        break;
    case OPTION_PRIMARIES:
        options->primaries = malloc(strlen(value) + 1);
        if (options->primaries == NULL) fail("out of memory", "--primaries");
        options->shards = 0;
        for (char *port; (port = strsep(&value, ",")) != NULL;) {
            options->primaries[options->shards++] = node_at(options, port);
        }
        break;
    case OPTION_REPLICAS:
        for (char *port; (port = strsep(&value, ",")) != NULL;) node_at(options, port);
        break;
    case OPTION_TLS: options->uses_tls = true; break;
    case OPTION_TOKEN: options->token = value; break;
    case OPTION_INCREMENT: options->increments = true; break;
    case OPTION_APPLICATION: options->is_application = true; break;
    case OPTION_WAIT: options->wait = (Wait)index_of(value, waits, 2); break;
    case OPTION_REPEAT: options->repeats = true; break;
    case OPTION_PID:
        for (char *pid; (pid = strsep(&value, ",")) != NULL;) {
            if (options->pid_count == MAX_PIDS) fail("too many processes", pid);
            options->pids[options->pid_count++] = (int)whole(pid, 1, 1 << 30);
        }
        break;
    case OPTION_GET_PERCENT: options->get_percent = (int)whole(value, 0, 100); break;
    case OPTION_KEYS: options->keys = whole(value, 1, many); break;
    case OPTION_FIRST: options->first = whole(value, 0, many); break;
    case OPTION_STRIDE: options->stride = whole(value, 1, many); break;
    case OPTION_DISTRIBUTION: options->distribution = (Distribution)index_of(value, distributions, 3); break;
    case OPTION_VALUE_BYTES: options->value_sizes = sizes(value); break;
    case OPTION_SIZE_SALT: *salt = whole(value, 0, 1 << 20); break;
    case OPTION_CONNECTIONS: options->connections = (uint32_t)whole(value, 1, 100000); break;
    case OPTION_DEPTH: options->depth = (uint32_t)whole(value, 1, 4096); break;
    case OPTION_RATE: options->rate = number(value, 1, 1e8); break;
    case OPTION_SECONDS: options->seconds = number(value, 0.01, 86400); break;
    case OPTION_WARMUP: options->warmup_seconds = number(value, 0, 3600); break;
    case OPTION_REQUESTS: options->requests = whole(value, 1, 1e15); break;
    case OPTION_TTL: options->ttl_milliseconds = whole(value, 0, 1e13); break;
    case OPTION_TTL_SPREAD: options->ttl_spread_milliseconds = whole(value, 0, 1e13); break;
    case OPTION_SLACK: options->slack_milliseconds = whole(value, 0, 1e13); break;
    case OPTION_VIEW: options->view = whole(value, 0, 1e15); break;
    case OPTION_SEED: options->seed = whole(value, 0, 1e15); break;
    case OPTION_TIME_LIMIT: options->time_limit = (int)whole(value, 1, 1 << 20); break;
    case OPTION_HELP:
        fputs(usage, stdout);
        exit(0);
    default: exit(2);
    }
}

Options options_parse(int count, char **arguments) {
    static const char *const commands[] = { "run", "load", "delete", "wait" };
    Options options = {
        .host = "127.0.0.1", .get_percent = 100, .keys = 100000, .stride = 1, .value_sizes = { .min = 32, .max = 32 },
        .connections = 16, .depth = 1, .seconds = 1, .warmup_seconds = 0.1, .seed = 1, .shards = 1,
    };
    uint64_t salt = 0;
    int option;
    while ((option = getopt_long(count, arguments, "", long_options, NULL)) != -1) {
        apply(&options, option, optarg, &salt);
    }
    options.value_sizes.salt = salt;
    if (optind != count - 1) fail("expected one command", "see --help");
    options.command = (Command)index_of(arguments[optind], commands, 4);
    if (options.protocol == NULL || options.port == 0) fail("needed", "--protocol and --port");
    bool has_all_operations = options.protocol == &protocol_kv || options.protocol == &protocol_resp;
    if ((options.increments || options.is_application) && !has_all_operations) {
        fail("--increment and --application need", "--protocol kv or resp");
    }
    if (options.slack_milliseconds > 0 && options.ttl_milliseconds == 0) fail("--slack-ms needs", "--ttl-ms");
    bool only_sets = options.get_percent == 0 && !options.is_application && !options.increments;
    if (options.protocol == &protocol_etcd && (options.command != COMMAND_RUN || !only_sets)) {
        fail("--protocol etcd only puts, and needs", "run --get-percent 0");
    }
    if (options.protocol == &protocol_etcd && options.value_sizes.max > 8192) {
        fail("at most 8192 for etcd", "--value-bytes");
    }
    if (options.is_application && options.ttl_milliseconds == 0) fail("--application needs", "--ttl-ms");
    if (options.wait != WAIT_NONE && options.protocol != &protocol_resp) fail("--wait needs", "--protocol resp");
    if (options.primaries == NULL && options.port_count > 0) fail("--replicas needs", "--primaries");
    if (options.token != NULL && !options.protocol->encode_token) fail("--token needs", "--protocol kv or resp");
    if (options.port_count == 0) options.ports[options.port_count++] = options.port;

    if (options.command == COMMAND_LOAD || options.command == COMMAND_DELETE) {
        options.distribution = DISTRIBUTION_SEQUENTIAL;
        options.requests = options.keys;
        options.get_percent = 0;
    }
    if (options.requests > 0) options.warmup_seconds = 0;
    if (options.time_limit == 0) {
        options.time_limit = options.requests > 0 ? 600 : (int)(options.seconds + options.warmup_seconds) + 15;
    }
    return options;
}
