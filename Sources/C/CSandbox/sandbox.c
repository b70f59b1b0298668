#define _GNU_SOURCE
#include "sandbox.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/audit.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <malloc.h>
#include <signal.h>
#include <spawn.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

static int spawn(char **arguments, int input, int output, pid_t *id) {
    char *variables[] = {NULL, NULL};
    for (char **variable = environ; *variable; variable++) {
        if (strstr(*variable, "LD_LIBRARY_PATH=") == *variable) variables[0] = *variable;
    }
    sigset_t signals;
    sigfillset(&signals);
    posix_spawnattr_t attributes;
    posix_spawnattr_init(&attributes);
    posix_spawnattr_setsigmask(&attributes, &signals);
    posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGMASK);
    posix_spawn_file_actions_t actions;
    posix_spawn_file_actions_init(&actions);
    int failure = posix_spawn_file_actions_adddup2(&actions, input, STDIN_FILENO);
    if (!failure) failure = posix_spawn_file_actions_adddup2(&actions, output, STDOUT_FILENO);
    if (!failure) failure = posix_spawn_file_actions_addclosefrom_np(&actions, STDERR_FILENO);
    // This path names the running version even after an upgrade has replaced the file.
    if (!failure) failure = posix_spawn(id, "/proc/self/exe", &actions, &attributes, arguments, variables);
    posix_spawn_file_actions_destroy(&actions);
    posix_spawnattr_destroy(&attributes);
    return failure;
}

int sandbox_spawn(const char *command, const char *argument, struct sandbox_child *child) {
    char *arguments[] = {"shardkv", (char *)command, (char *)argument, NULL};
    int input[] = {-1, -1}, output[] = {-1, -1};
    int failure = pipe2(input, O_CLOEXEC) || pipe2(output, O_CLOEXEC) || fcntl(input[1], F_SETFL, O_NONBLOCK) ||
                  fcntl(output[0], F_SETFL, O_NONBLOCK);
    failure = failure ? errno : spawn(arguments, input[0], output[1], &child->id);
    // Each full pipe costs a wait for the scheduler. If the system refuses this size, the default works too.
    fcntl(input[1], F_SETPIPE_SZ, 512 << 10);
    fcntl(output[0], F_SETPIPE_SZ, 512 << 10);
    child->input = input[1];
    child->output = output[0];
    close(input[0]);
    close(output[1]);
    if (failure) {
        close(input[1]);
        close(output[0]);
    }
    return failure;
}

#if defined(__x86_64__)
#define ARCHITECTURE AUDIT_ARCH_X86_64
#elif defined(__aarch64__)
#define ARCHITECTURE AUDIT_ARCH_AARCH64
#else
#error "Name this architecture for the seccomp filter."
#endif

#define LOAD(field) BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, field))
#define RETURN(action) BPF_STMT(BPF_RET | BPF_K, action)
#define ALLOW(call) BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_##call, 0, 1), RETURN(SECCOMP_RET_ALLOW)

// libseccomp would call seccomp(2), for which systemd 252 kills a service with SystemCallFilter=@system-service.
static struct sock_filter filter[] = {
    LOAD(arch),
    BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, ARCHITECTURE, 1, 0),
    RETURN(SECCOMP_RET_KILL_PROCESS),
    LOAD(nr),
    ALLOW(read),
    ALLOW(write),
    ALLOW(brk),
    ALLOW(munmap),
    ALLOW(mremap),
    // The Swift runtime needs these two for lazy initialization and for hash seeds.
    ALLOW(gettid),
    ALLOW(getrandom),
    ALLOW(exit_group),
    // Only memory that is not executable can be mapped.
    BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_mmap, 0, 3),
    LOAD(args[2]),
    BPF_JUMP(BPF_JMP | BPF_JSET | BPF_K, PROT_EXEC, 1, 0),
    RETURN(SECCOMP_RET_ALLOW),
    // The C library aborts if a wake-up fails. With one thread there is nobody to wake, so a futex call just returns 0.
    LOAD(nr),
    BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_futex, 0, 1),
    RETURN(SECCOMP_RET_ERRNO | 0),
    RETURN(SECCOMP_RET_ERRNO | EPERM),
};

const char *sandbox_enter(size_t memory_bytes, size_t *private_bytes) {
    prctl(PR_SET_NAME, "shardkv-script");
    // The OOM killer should take a worker rather than its server.
    FILE *file = fopen("/proc/self/oom_score_adj", "w");
    if (file) {
        fputs("1000", file);
        fclose(file);
    }
    size_t mapped, resident, shared, page_bytes = (size_t)getpagesize();
    file = fopen("/proc/self/statm", "r");
    if (!file || fscanf(file, "%zu %zu %zu", &mapped, &resident, &shared) != 3) return "/proc/self/statm";
    fclose(file);
    *private_bytes = (resident - shared) * page_bytes;
    closefrom(STDERR_FILENO);
    // A deep stack and large freed buffers would otherwise keep a part of the memory from later work.
    setrlimit(RLIMIT_STACK, &(struct rlimit){1 << 20, 1 << 20});
    mallopt(M_MMAP_THRESHOLD, 256 << 10);
    rlim_t limit = mapped * page_bytes + memory_bytes;
    if (setrlimit(RLIMIT_AS, &(struct rlimit){limit, limit})) return "setrlimit";
    // If the parent has died already, the first read or write ends the process.
    if (prctl(PR_SET_PDEATHSIG, SIGKILL) || prctl(PR_SET_DUMPABLE, 0) || prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)) {
        return "prctl";
    }
    struct sock_fprog program = {sizeof filter / sizeof *filter, filter};
    return prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program) ? "seccomp" : NULL;
}
