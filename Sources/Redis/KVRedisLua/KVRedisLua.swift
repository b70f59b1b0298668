// KVRedisLua runs the Lua scripts of Redis clients in sandboxed worker processes. A script that exceeds its limits
// costs only its worker, which is replaced. A script that fails or is killed writes nothing.
//
// A server has one worker for each event loop that has received a script, and one spare. Three layers confine a script:
// - Lua. Scripts have no files, FFI, JIT compiler or bytecode. Globals, library settings and random seeds do not
//   persist between scripts. A script's source must match its SHA-1.
// - The kernel. A worker has two pipes, and none of the server's memory, file descriptors or environment variables,
//   except `LD_LIBRARY_PATH`. A seccomp filter lets it read, write, and allocate non-executable memory up to a limit.
//   It exits with the server.
// - The server. It kills a worker whose script has run for 100 ms, and passes it only records that the caller may read.
//   It checks the reply and all writes before it applies any write.
//
// Start with `ScriptWorkers`, which runs the scripts of one event loop.
