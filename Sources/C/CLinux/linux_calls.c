#define _GNU_SOURCE
#include "linux_calls.h"

#include <fcntl.h>
#include <malloc.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int linux_accept4(int listener, int flags) { return accept4(listener, 0, 0, flags); }

int linux_epoll_wait(int epoll, struct epoll_event *events, int capacity, int timeout_milliseconds) {
    // The last argument is the size of the signal mask before it.
    return (int)syscall(SYS_epoll_pwait, epoll, events, capacity, timeout_milliseconds, NULL, 8);
}

ssize_t linux_receive(int socket, void *bytes, size_t count) {
    return syscall(SYS_recvfrom, socket, bytes, count, 0, NULL, NULL);
}

ssize_t linux_send(int socket, const void *bytes, size_t count) {
    return syscall(SYS_sendto, socket, bytes, count, MSG_NOSIGNAL, NULL, 0);
}

bool linux_is_retransmitting(int socket) {
    struct tcp_info info;
    socklen_t length = sizeof info;
    if (getsockopt(socket, IPPROTO_TCP, TCP_INFO, &info, &length) != 0) return false;
    // Segments sent again, timeouts, and probes. TCP counts probes when this machine's firewall or routes stop it.
    return info.tcpi_retrans > 0 || info.tcpi_retransmits > 0 || info.tcpi_probes > 0;
}

int linux_unread_bytes(int socket) {
    int count = 0;
    return ioctl(socket, FIONREAD, &count) == 0 ? count : 0;
}

unsigned linux_connection_age_milliseconds(int socket) {
    struct tcp_info info;
    socklen_t length = sizeof info;
    return getsockopt(socket, IPPROTO_TCP, TCP_INFO, &info, &length) == 0 ? info.tcpi_last_data_sent : 0;
}

bool linux_is_removed(int file) {
    struct statx status;
    return statx(file, "", AT_EMPTY_PATH, STATX_NLINK, &status) == 0 && status.stx_nlink == 0;
}

bool linux_take_semaphore(sem_t *semaphore, unsigned long long deadline) {
    struct timespec time = {.tv_sec = (time_t)(deadline / 1000000000), .tv_nsec = (long)(deadline % 1000000000)};
    return sem_clockwait(semaphore, CLOCK_MONOTONIC, &time) == 0;
}

void linux_name_thread(pthread_t thread, const char *name) { pthread_setname_np(thread, name); }

void linux_set_time_slice(unsigned microseconds) {
    // The first version of `struct sched_attr`, which older C libraries do not declare.
    struct {
        uint32_t size, policy;
        uint64_t flags;
        int32_t nice;
        uint32_t priority;
        uint64_t runtime, deadline, period;
    } attributes;
    if (syscall(SYS_sched_getattr, 0, &attributes, sizeof attributes, 0) != 0) return;
    if (attributes.policy != SCHED_OTHER) return;
    attributes.runtime = (uint64_t)microseconds * 1000;
    syscall(SYS_sched_setattr, 0, &attributes, 0);
}

void linux_populate(void *address, size_t bytes) {
#ifdef MADV_POPULATE_WRITE
    madvise(address, bytes, MADV_POPULATE_WRITE);
#endif
}

void linux_trim_heap(void) { malloc_trim(0); }

const char *linux_strptime(const char *text, const char *format, struct tm *parts) {
    return strptime(text, format, parts);
}

void linux_disable_huge_pages(void) { prctl(PR_SET_THP_DISABLE, 1L, 0L, 0L, 0L); }

enum { large_buffer_bytes = 1 << 20 };

void linux_unmap_large_buffers(void) {
    mallopt(M_MMAP_THRESHOLD, large_buffer_bytes);
    mallopt(M_TRIM_THRESHOLD, 4 << 20);
}

void *linux_make_heap_room(size_t bytes) {
    // Blocks of this size come from the heap, and merge when they are freed. Each points to the previous one.
    const size_t block_bytes = large_buffer_bytes - 4096;
    void *volatile *last = NULL;
    for (size_t count = bytes / block_bytes; count > 0; count--) {
        void *volatile *block = malloc(block_bytes);
        if (!block) break;
        *block = (void *)last;
        last = block;
    }
    for (void *block = last ? *last : NULL, *previous; block; block = previous) {
        previous = *(void **)block;
        free(block);
    }
    return (void *)last;
}
