// Starts and confines a child process that runs untrusted code.
#ifndef SANDBOX_H
#define SANDBOX_H

#include <sys/types.h>

struct sandbox_child {
    pid_t id;
    // Non-blocking pipes to the child's standard input, and from its standard output.
    int input, output;
};

// Runs this program again, as `shardkv COMMAND ARGUMENT`. The child inherits no descriptor, and no variable except
// LD_LIBRARY_PATH. Its signals are blocked, so it outlives a SIGTERM to the whole service. Returns 0 or an errno.
int sandbox_spawn(const char *command, const char *argument, struct sandbox_child *child);

// Confines the calling process, which must have one thread. It can then only use its two pipes and allocate up to
// `memory_bytes` more, and it is killed when the thread that spawned it ends. Sets `private_bytes` to the memory that
// it already holds for itself. Returns NULL, or the name of the step that failed and set errno.
const char *sandbox_enter(size_t memory_bytes, size_t *private_bytes);

#endif
