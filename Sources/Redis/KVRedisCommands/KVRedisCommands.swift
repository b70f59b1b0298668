// KVRedisCommands implements Redis commands on top of a shard's records. The `Interpreter` parses RESP, executes each
// command against a `Keyspace` and writes the reply. It knows nothing of sockets or replication: the node supplies the
// keyspace, and replicates the resulting writes.
//
// A large collection is a B+tree whose pages are records: see `LargeCollection`, and `TreeCollector` for their
// deletion.
//
// `CommandTable` lists the commands, and docs/reference/redis.md the differences from Redis.
