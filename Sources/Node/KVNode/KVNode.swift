// KVNode is a complete server without its sockets and clocks. A shard's primary executes each write at once, streams
// its effects to the other replicas, and holds the response until all of them have it. Any in-sync replica with a lease
// serves reads. Every port passes its requests through this module, which also checks all permissions.
//
// Start with `NodeHandler` for the path of a request, `ShardReplica` for replication, and `Node` for how the parts fit
// together. Numbers such as S4 and R7 refer to the rules in docs/replication.md.
