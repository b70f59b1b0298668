// KVReplica is one node's replica of one shard, as a state machine: its records, its replication log, the commit rule,
// and the deduplication of retries. It knows no node, no event loop and no network.
//
// Start with `ShardReplica`, which `ShardTable` keeps under the shard's lock. Other modules change it only through its
// methods. A request ends in a `RequestDisposition`, whose `Dependency` says which commit its response must wait for.
// Numbers such as S4 and R7 refer to the rules in docs/internals/replication.md.
