// KVRegistry defines the store for cluster metadata: the shard map, the nodes' registrations and each shard's replica
// list. Every change is a compare-and-set, which is the only consensus that the cluster needs. Reads and writes of keys
// do not go through the registry.
//
// Start with the `Registry` protocol.
