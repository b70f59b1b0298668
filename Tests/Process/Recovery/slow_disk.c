// A disk that writes RATE megabytes a second. LD_PRELOAD loads it into a server.
#define _GNU_SOURCE
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

ssize_t pwritev(int file, const struct iovec *parts, int count, off_t position) {
    ssize_t bytes = syscall(SYS_pwritev, file, parts, count, position, 0);
    if (bytes > 0) usleep(bytes / RATE);
    return bytes;
}
