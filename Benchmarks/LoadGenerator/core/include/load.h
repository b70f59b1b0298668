// The load itself: sends the requests of a run, checks every reply, measures.
#pragma once

#include "histogram.h"
#include "options.h"

typedef struct {
    /// Replies within the measured window, and how long that was.
    uint64_t operations;
    double seconds;
    /// From sending (closed loop) or being due (open loop) to the reply's arrival, in nanoseconds.
    Histogram latencies;
    /// Only in a mix of Gets and Sets.
    Histogram get_latencies;
    /// Wrong or failed replies, of the warm-up too, and what the first of them was.
    uint64_t errors;
    char first_error[160];
    /// CPU time within the window: of each process of --pid, and of the generator.
    uint64_t server_cpu_nanoseconds[MAX_PIDS], generator_cpu_nanoseconds;
} Result;

typedef struct Load Load;

/// Connects the clients. Exits with status 2 if a connection fails.
Load *load_open(const Options *options);

/// Runs to the end, and leaves the clients connected. Exits with status 2 if a connection fails.
void load_run(Load *load, Result *result);

/// One line of JSON on stdout.
void result_print(const Options *options, const Result *result);
