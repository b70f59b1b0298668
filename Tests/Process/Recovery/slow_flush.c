// A disk whose flushes take 80 ms. LD_PRELOAD loads it into a server.
#define _GNU_SOURCE
#include <sys/syscall.h>
#include <unistd.h>

int fdatasync(int file) {
    usleep(80000);
    return syscall(SYS_fdatasync, file);
}
