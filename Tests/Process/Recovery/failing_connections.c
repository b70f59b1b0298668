// Preloaded into a server, it makes new connections fail while the open ones keep working. The file that FAULTS names
// has three numbers, which a test may change at any time.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define NEXT(name) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))

static volatile struct {
    long clock_seconds, closed_port, dns_fails;
} *faults;

__attribute__((constructor)) static void begin(void) {
    int file = getenv("FAULTS") ? open(getenv("FAULTS"), O_RDONLY) : -1;
    if (file < 0) return;
    faults = mmap(0, sizeof *faults, PROT_READ, MAP_SHARED, file, 0);
    close(file);
}

int clock_gettime(clockid_t clock, struct timespec *now) {
    int result = syscall(SYS_clock_gettime, clock, now);
    if (faults && clock == CLOCK_REALTIME) now->tv_sec += faults->clock_seconds;
    return result;
}

// OpenSSL checks certificates by this clock.
time_t time(time_t *out) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    return out ? *out = now.tv_sec : now.tv_sec;
}

int connect(int file, __CONST_SOCKADDR_ARG to, socklen_t size) {
    const struct sockaddr_in *address = to.__sockaddr_in__;
    if (faults && address->sin_family != AF_UNIX && ntohs(address->sin_port) == faults->closed_port) {
        errno = EHOSTUNREACH;
        return -1;
    }
    return NEXT(connect)(file, to, size);
}

int getaddrinfo(const char *host, const char *service, const struct addrinfo *hints, struct addrinfo **found) {
    if (faults && faults->dns_fails && host && host[0] > '9') return EAI_AGAIN;
    return NEXT(getaddrinfo)(host, service, hints, found);
}
