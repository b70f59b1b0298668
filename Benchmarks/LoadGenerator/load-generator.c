#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "connection.h"
#include "load.h"

static void give_up(int signal) {
    (void)signal;
    static const char message[] = "load-generator: the time limit is over; replies are missing\n";
    ssize_t ignored = write(STDERR_FILENO, message, sizeof message - 1);
    (void)ignored;
    _exit(3);
}

int main(int count, char **arguments) {
    Options options = options_parse(count, arguments);
    if (options.command == COMMAND_WAIT) {
        if (wait_for_server(&options, options.seconds)) return 0;
        fprintf(stderr, "load-generator: no answer on port %d within %g s\n", options.port, options.seconds);
        return 2;
    }
    signal(SIGALRM, give_up);
    sigset_t next_run;
    sigemptyset(&next_run);
    sigaddset(&next_run, SIGUSR1);
    sigprocmask(SIG_BLOCK, &next_run, NULL);
    // The kernel's habit of waking sleepers up to 50 µs late would be part of every open-loop latency.
    prctl(PR_SET_TIMERSLACK, 1);

    // Thousands of TLS handshakes take longer than a run.
    alarm((unsigned)options.time_limit + (options.uses_tls ? 120 : 0));
    Load *load = load_open(&options);
    static Result result;
    for (;;) {
        alarm((unsigned)options.time_limit);
        load_run(load, &result);
        alarm(0);
        result_print(&options, &result);
        if (result.errors > 0 || !options.repeats) return result.errors == 0 ? 0 : 1;
        fflush(stdout);
        sigwait(&next_run, &(int){ 0 });
    }
}
