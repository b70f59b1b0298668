// Preloaded into several processes to slow down their clocks and timers by a common factor. Leases, timeouts and turns
// then keep their proportion to code that runs on a share of a core.
//
// SLOW_TIME names a file with pairs of 64-bit numbers: a time of CLOCK_MONOTONIC in nanoseconds, and the factor from
// that time on. A time of 0 ends the list.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/time.h>
#include <sys/timerfd.h>
#include <time.h>
#include <unistd.h>

#define REAL(name) ({ static typeof(name) *real; real ? real : (real = dlsym(RTLD_NEXT, #name)); })

static const long SECOND = 1000000000;
static volatile struct { long since, factor; } *slowdowns;
static long factor = 1, offsets[CLOCK_BOOTTIME + 1];
static clockid_t timer_clocks[1 << 16];

static long count(const struct timespec *time) { return time->tv_sec * SECOND + time->tv_nsec; }
static struct timespec split(long time) { return (struct timespec){time / SECOND, time % SECOND}; }

static long real_time(clockid_t clock) {
    struct timespec time;
    REAL(clock_gettime)(clock, &time);
    return count(&time);
}

__attribute__((constructor)) static void begin_slow_time(void) {
    int file = getenv("SLOW_TIME") ? open(getenv("SLOW_TIME"), O_RDONLY) : -1;
    if (file < 0) return;
    // The first round is distorted, because it resolves the symbol, and because Valgrind translates its code.
    for (int round = 0; round < 2; round++) {
        for (int clock = 0; clock <= CLOCK_BOOTTIME; clock++) {
            offsets[clock] = real_time(clock) - real_time(CLOCK_MONOTONIC);
        }
    }
    slowdowns = mmap(0, getpagesize(), PROT_READ, MAP_SHARED, file, 0);
    close(file);
}

static long slow_time(clockid_t clock) {
    long now = real_time(CLOCK_MONOTONIC), time = 0, since = 0, latest = 1;
    for (int index = 0; slowdowns[index].since && slowdowns[index].since <= now; index++) {
        time += (slowdowns[index].since - since) / latest;
        since = slowdowns[index].since;
        latest = slowdowns[index].factor;
    }
    factor = latest;
    return time + (now - since) / latest + offsets[clock];
}

static struct timespec real_deadline(clockid_t clock, const struct timespec *deadline) {
    if (!slowdowns || !deadline->tv_sec || deadline->tv_sec > 4 * SECOND) return *deadline;
    long left = count(deadline) - slow_time(clock);
    return split(real_time(clock) + (left < 0 ? 0 : left > 3600 * SECOND ? left : left * factor));
}

static int real_timeout(int milliseconds) {
    return milliseconds <= 0 ? milliseconds : milliseconds < INT_MAX / factor ? milliseconds * factor : INT_MAX;
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    int is_cpu = clock < 0 || clock == CLOCK_PROCESS_CPUTIME_ID || clock == CLOCK_THREAD_CPUTIME_ID;
    if (!slowdowns || is_cpu || clock > CLOCK_BOOTTIME) return REAL(clock_gettime)(clock, time);
    *time = split(slow_time(clock));
    return 0;
}

int gettimeofday(struct timeval *value, void *zone) {
    struct timespec time;
    clock_gettime(CLOCK_REALTIME, &time);
    *value = (struct timeval){time.tv_sec, time.tv_nsec / 1000};
    return 0;
}

time_t time(time_t *copy) {
    struct timespec time;
    clock_gettime(CLOCK_REALTIME, &time);
    return copy ? *copy = time.tv_sec : time.tv_sec;
}

int epoll_wait(int poller, struct epoll_event *events, int most, int timeout) {
    return REAL(epoll_wait)(poller, events, most, real_timeout(timeout));
}

int poll(struct pollfd *files, nfds_t number, int timeout) { return REAL(poll)(files, number, real_timeout(timeout)); }

int timerfd_create(clockid_t clock, int flags) {
    int timer = REAL(timerfd_create)(clock, flags);
    timer_clocks[timer & 0xffff] = clock;
    return timer;
}

int timerfd_settime(int timer, int flags, const struct itimerspec *wanted, struct itimerspec *old) {
    struct itimerspec slow = {split(count(&wanted->it_interval) * factor), split(count(&wanted->it_value) * factor)};
    if (flags & TFD_TIMER_ABSTIME) slow.it_value = real_deadline(timer_clocks[timer & 0xffff], &wanted->it_value);
    return REAL(timerfd_settime)(timer, flags, &slow, old);
}

int sem_clockwait(sem_t *semaphore, clockid_t clock, const struct timespec *deadline) {
    struct timespec slow = real_deadline(clock, deadline);
    return REAL(sem_clockwait)(semaphore, clock, &slow);
}

int sem_timedwait(sem_t *semaphore, const struct timespec *deadline) {
    return sem_clockwait(semaphore, CLOCK_REALTIME, deadline);
}

int pthread_cond_timedwait(pthread_cond_t *condition, pthread_mutex_t *mutex, const struct timespec *deadline) {
    struct timespec slow = real_deadline(deadline->tv_sec > SECOND ? CLOCK_REALTIME : CLOCK_MONOTONIC, deadline);
    return REAL(pthread_cond_timedwait)(condition, mutex, &slow);
}

int nanosleep(const struct timespec *pause, struct timespec *rest) {
    struct timespec slow = split(count(pause) * factor), slow_rest = {0};
    int result = REAL(nanosleep)(&slow, &slow_rest);
    if (result != 0 && rest) *rest = split(count(&slow_rest) / factor);
    return result;
}
