// KVShardMap describes where data lives. `KeyRouting` hashes a key to its shard, and the `ShardMap` says which nodes
// should host each shard. `ShardMapReader` checks a map, and `ShardMapFile` follows one that is edited.
