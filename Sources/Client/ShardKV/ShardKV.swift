// ShardKV is the public client library for Swift programs. It combines the routing and retries of KVClient with the
// sockets of KVConnections behind an async API.
//
// Start with `ShardKVClient`, and with the `KeyValueStore` protocol that it implements.
