// The command-line options of one run.
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "keys.h"
#include "protocol.h"

enum { MAX_PORTS = 16, MAX_PIDS = 64 };

typedef enum { COMMAND_RUN, COMMAND_LOAD, COMMAND_DELETE, COMMAND_WAIT } Command;

typedef struct {
    Command command;
    const Protocol *protocol;
    const char *host;
    uint16_t port;
    /// The nodes, to each of which a client has one connection: those of --primaries and --replicas, or else `port`.
    uint16_t ports[MAX_PORTS], port_count;
    uint32_t shards;
    /// For each shard, its primary's place in `ports`; NULL = all are at the first one.
    uint8_t *primaries;
    bool uses_tls;
    /// NULL = none.
    const char *token;
    /// The servers' processes, whose CPU time is counted.
    int pids[MAX_PIDS], pid_count;
    /// Gets per hundred requests; the others are Sets.
    int get_percent;
    /// All requests add 1 to a counter.
    bool increments;
    /// The requests are a web application's: sessions, counters and locks.
    bool is_application;
    Wait wait;
    uint64_t keys, first, stride;
    Distribution distribution;
    ValueSizes value_sizes;
    /// How many clients there are, and how many requests each has in flight.
    uint32_t connections, depth;
    /// Open loop: requests per second over all clients; 0 = closed loop.
    double rate;
    double seconds, warmup_seconds;
    /// Ends after so many requests rather than after `seconds`; 0 = by time.
    uint64_t requests;
    uint64_t ttl_milliseconds, ttl_spread_milliseconds, slack_milliseconds, view, seed;
    /// Each SIGUSR1 starts another run on the same connections.
    bool repeats;
    /// The run is given up after this many seconds.
    int time_limit;
} Options;

/// Exits with status 2 and one line on a wrong command line, with 0 after --help.
Options options_parse(int count, char **arguments);
