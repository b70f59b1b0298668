// Preloaded into the servers of Tests/Tools/Fuzz. Keeps the bytes of the heap that are in use in the file $FUZZ_HEAP.
//
// Resident memory also counts the free blocks that an allocator keeps. Those hide a small leak, and with
// AddressSanitizer they look like a large one.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <malloc.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

static size_t glibc_bytes(void) {
    struct mallinfo2 heap = mallinfo2();
    return heap.uordblks + heap.hblkhd;
}

static void *report(void *path) {
    size_t (*sanitizer_bytes)(void) = dlsym(RTLD_DEFAULT, "__sanitizer_get_current_allocated_bytes");
    int file = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    for (;;) {
        char line[21];
        snprintf(line, sizeof line, "%020zu", sanitizer_bytes ? sanitizer_bytes() : glibc_bytes());
        if (pwrite(file, line, 20, 0) != 20) abort();
        usleep(200000);
    }
    return NULL;
}

// The thread takes none of the server's signals.
__attribute__((constructor)) static void begin(void) {
    sigset_t all, before;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    pthread_t thread;
    if (pthread_create(&thread, NULL, report, getenv("FUZZ_HEAP")) != 0) abort();
    pthread_sigmask(SIG_SETMASK, &before, NULL);
}
