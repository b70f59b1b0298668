// KVSharding describes where data lives. `KeyRouting` hashes a key to its shard. The `ShardMap` says which nodes should
// host each shard, and a `ShardView` says which nodes host it now. Servers move each view towards the map, copying a
// shard before its old replica leaves.
//
// The `Planner` computes the next map as nodes come and go. `RegistryValue` is the JSON format of the cluster's
// metadata.
