// KVRedisKeys defines how Redis data is laid out in ShardKV's key space. For example, the Redis key `cart` of
// database 0 is stored as the record `{db0}:cart`.
//
// Access control, memory limits, scans, watches and backups need this layout, but not Redis' commands. They import this
// module instead of KVRedisCommands. Start with `RecordSpace`.
