// Flushes hang while FOLDER/hang exists. FOLDER/pause stops the whole process in its next flush.
// LD_PRELOAD loads this into a server.
#define _GNU_SOURCE
#include <signal.h>
#include <sys/syscall.h>
#include <unistd.h>

int fdatasync(int file) {
    if (unlink(FOLDER "/pause") == 0) raise(SIGSTOP);
    while (access(FOLDER "/hang", F_OK) == 0) usleep(20000);
    return syscall(SYS_fdatasync, file);
}
