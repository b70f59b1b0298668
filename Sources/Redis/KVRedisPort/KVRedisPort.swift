// KVRedisPort is the server's port for Redis clients. It keeps the state of each connection, such as transactions and
// subscriptions, and translates commands into Run, Scan and Watch requests. The node routes those requests and checks
// their permissions, and KVRedisCommands executes the data commands.
//
// Start with `RedisSession`.
