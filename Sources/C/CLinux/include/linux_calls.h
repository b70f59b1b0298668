// Linux calls that Swift's Glibc module does not show.
#ifndef LINUX_CALLS_H
#define LINUX_CALLS_H

#include <pthread.h>
#include <semaphore.h>
#include <stdbool.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/vfs.h>
#include <sys/xattr.h>
#include <time.h>

int linux_accept4(int listener, int flags);

// As epoll_wait, recv and send. In a process with several threads the C library's own allow a thread to be cancelled
// while it waits, which takes two locked instructions at each call; ours is never cancelled. A send raises no SIGPIPE.
int linux_epoll_wait(int epoll, struct epoll_event *events, int capacity, int timeout_milliseconds);
ssize_t linux_receive(int socket, void *bytes, size_t count);
ssize_t linux_send(int socket, const void *bytes, size_t count);

// Whether TCP has sent bytes again that the other machine still has not acknowledged.
bool linux_is_retransmitting(int socket);

// The number of bytes that have arrived at a socket, and have not been read.
int linux_unread_bytes(int socket);

// How long ago the kernel has established a connection on which nothing was sent yet, or 0 if it does not tell.
unsigned linux_connection_age_milliseconds(int socket);

// Whether an open file has lost its last name. Unlike fstat, it does not ask for the file's times: since Linux 6.13,
// that makes the next write change the inode, which the next flush may then have to write too.
bool linux_is_removed(int file);

// As sem_timedwait, but the deadline is in nanoseconds of CLOCK_MONOTONIC. Returns whether it took the semaphore.
bool linux_take_semaphore(sem_t *semaphore, unsigned long long deadline);

const char *linux_strptime(const char *text, const char *format, struct tm *parts);

// Names a thread for ps and top; at most 15 bytes.
void linux_name_thread(pthread_t thread, const char *name);

// Asks for short turns on a core: the calling thread then gets one as soon as it wakes, and its share stays the same.
// Kernels before 6.12 ignore it.
void linux_set_time_slice(unsigned microseconds);

// Gives whole pages their memory in one call, which costs less than a fault for each. Kernels before 5.14 ignore it.
void linux_populate(void *address, size_t bytes);

/// Gives the free pages of the heap back to the system.
void linux_trim_heap(void);

/// From now on, a large buffer goes back to the system as soon as it is freed. By default the heap learns to keep them.
void linux_unmap_large_buffers(void);

/// Makes the calling thread's heap have about this much free space, which large buffers use before they are mapped. It
/// takes memory only once it is used. Returns a block that keeps the heap from shrinking until it is freed.
void *linux_make_heap_room(size_t bytes);

/// Keeps the kernel from giving this process transparent huge pages. It would fill the gaps that were given back to it,
/// and the process would outgrow its memory limit.
void linux_disable_huge_pages(void);

// Starts loading the cache line of an address that is read soon. Any address is allowed.
static inline void linux_prefetch(const void *address) { __builtin_prefetch(address, 0, 3); }

// What a spin loop does between two looks.
static inline void linux_spin_hint(void) {
#if defined(__x86_64__)
    __builtin_ia32_pause();
#elif defined(__aarch64__)
    __asm__ volatile("yield");
#endif
}

#endif
