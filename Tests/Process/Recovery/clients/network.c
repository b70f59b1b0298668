// Gives a client a network of its own. LD_PRELOAD loads it into the client's program.
//
// The name kv.example has the addresses that the file NAME_FILE lists, and connections to 127.0.0.1, where the servers
// are, go to the address NODES_AT.
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <dlfcn.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints, struct addrinfo **found) {
    __typeof__(getaddrinfo) *real = dlsym(RTLD_NEXT, "getaddrinfo");
    if (name == NULL || strcmp(name, "kv.example") != 0 || (hints != NULL && hints->ai_flags & AI_NUMERICHOST)) {
        return real(name, service, hints, found);
    }
    FILE *file = fopen(getenv("NAME_FILE"), "r");
    if (file == NULL) return EAI_AGAIN;
    int failure = EAI_NONAME;
    for (char address[16]; fscanf(file, "%15s", address) == 1 && real(address, service, hints, found) == 0;) {
        failure = 0;
        while (*found != NULL) found = &(*found)->ai_next;
    }
    fclose(file);
    return failure;
}

int connect(int socket, const struct sockaddr *address, socklen_t size) {
    struct sockaddr_in target;
    if (address->sa_family == AF_INET) {
        memcpy(&target, address, sizeof(target));
        if (target.sin_addr.s_addr == htonl(INADDR_LOOPBACK)) inet_aton(getenv("NODES_AT"), &target.sin_addr);
        address = (const struct sockaddr *)&target;
    }
    return (int)syscall(SYS_connect, socket, address, size);
}
