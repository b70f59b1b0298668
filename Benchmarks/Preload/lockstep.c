// Preloaded into a server under callgrind, so that Benchmarks/measure/callgrind.py decides when its threads run. Never
// use it elsewhere: it disables the sandbox of scripts.
//
// Each process reads one-letter commands from the named pipe $LOCKSTEP/PID.commands:
//   p  lets each event loop make one pass, if it has work
//   f  lets each waiting fdatasync proceed
//   d  writes the counts since the previous d. The first d starts the counting.
// After the first p, loops run only on command, and after the first f so do flushes. Each pass or flush that a command
// allows appends a byte to $LOCKSTEP/steps.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/futex.h>
#include <pthread.h>
#include <signal.h>
#include <spawn.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>
#include <valgrind/callgrind.h>

#define REAL(name) ({ static typeof(name) *real; real ? real : (real = dlsym(RTLD_NEXT, #name)); })

enum { KERNEL_MASK_BYTES = 8 };
static int commands, steps;
static _Atomic int pass_turn, flush_turn;

static void give(_Atomic int *turn) {
    ++*turn;
    REAL(syscall)(SYS_futex, turn, FUTEX_WAKE_PRIVATE, INT_MAX);
}

static void await(_Atomic int *turn) {
    for (int last = *turn; *turn == last;) REAL(syscall)(SYS_futex, turn, FUTEX_WAIT_PRIVATE, last, NULL);
}

static void note_step(void) { REAL(syscall)(SYS_write, steps, ".", 1); }

static void *obey(void *unused) {
    for (char command;;) {
        if (REAL(syscall)(SYS_read, commands, &command, 1) != 1) continue;
        if (command == 'd') {
            CALLGRIND_START_INSTRUMENTATION;
            CALLGRIND_DUMP_STATS;
        } else {
            give(command == 'p' ? &pass_turn : &flush_turn);
        }
    }
    return unused;
}

__attribute__((constructor)) static void begin_lockstep(void) {
    if (!RUNNING_ON_VALGRIND) return;
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/steps", getenv("LOCKSTEP"));
    steps = open(path, O_WRONLY | O_APPEND | O_CLOEXEC);
    snprintf(path, sizeof path, "%s/%d.commands", getenv("LOCKSTEP"), getpid());
    if (steps < 0 || mkfifo(path, 0600) != 0 || (commands = open(path, O_RDWR | O_CLOEXEC)) < 0) abort();
    pthread_create(&(pthread_t){0}, NULL, obey, NULL);
}

// An event loop waits for events through this function. The clocks stand still, so only a timeout of zero ever expires.
long syscall(long number, ...) {
    long words[6];
    va_list arguments;
    va_start(arguments, number);
    for (int index = 0; index < 6; index++) words[index] = va_arg(arguments, long);
    va_end(arguments);
    if (number != SYS_epoll_pwait) {
        return REAL(syscall)(number, words[0], words[1], words[2], words[3], words[4], words[5]);
    }
    long count, timeout = (int)words[3];
    bool takes_turns = pass_turn != 0;
    do {
        if (takes_turns) await(&pass_turn);
        count = REAL(syscall)(number, words[0], words[1], words[2], takes_turns ? 0 : timeout, words[4], words[5]);
    } while (takes_turns && count == 0 && timeout != 0);
    if (pass_turn != 0) note_step();
    return count;
}

// The kernel's work is not counted, so the flush itself is left out.
int fdatasync(int file) {
    if (flush_turn == 0) return 0;
    await(&flush_turn);
    note_step();
    return 0;
}

// libdispatch passes a mask in read-only memory. Valgrind 3.19 writes to that mask, so it gets a copy.
int sigsuspend(const sigset_t *mask) {
    sigset_t copy = *mask;
    return (int)syscall(SYS_rt_sigsuspend, &copy, KERNEL_MASK_BYTES);
}

// A script worker runs under callgrind too, which needs its own files, more memory and more system calls.
int posix_spawn(pid_t *id, const char *path, const posix_spawn_file_actions_t *actions,
                const posix_spawnattr_t *attributes, char *const arguments[], char *const variables[]) {
    if (strcmp(path, "/proc/self/exe")) return REAL(posix_spawn)(id, path, actions, attributes, arguments, variables);
    return REAL(posix_spawn)(id, getenv("COUNTED_PROGRAM"), actions, attributes, arguments, environ);
}

void closefrom(int first) {}

int setrlimit(__rlimit_resource_t resource, const struct rlimit *limit) { return 0; }

int prctl(int option, ...) {
    va_list arguments;
    va_start(arguments, option);
    long value = va_arg(arguments, long);
    va_end(arguments);
    return option == PR_SET_PDEATHSIG ? REAL(prctl)(option, value) : 0;
}
