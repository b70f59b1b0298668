// KVRedisLua runs the Lua scripts of Redis clients in sandboxed worker processes. A script that exceeds its limits
// costs only its worker, which is replaced. A script that fails or is killed writes nothing.
//
// Start with `ScriptWorkers`, which runs the scripts of one event loop.
