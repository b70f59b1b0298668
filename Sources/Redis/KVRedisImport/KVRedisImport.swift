// KVRedisImport moves the keys of a running Redis or Valkey, or of dump files, into a cluster's Redis databases.
//
// A `RunningSource` is read as any client would, at the primaries that `Discovery` finds. Each dump is loaded by a
// `TemporaryServer` of Redis or Valkey, so no code here knows how values are encoded.
//
// The import copies states, and replays no commands: the `Mirror` learns by client tracking which keys have changed,
// reads each one as it is now, and writes all of it into its `TargetDatabase`. So a key that has expired in the cluster
// comes back with its next renewal, a retry does no harm, and a thousand changes of one key cost one write.
//
// A lost connection, a failover and a moved slot are all one `Interruption`. After it, the import finds the primaries
// again, makes sure that they have lost nothing, reads all keys again, and writes those that differ from its `Ledger`.
//
// `RedisImport` orders the phases: the `Assessment`, the copy, following the source, and the switch with its
// `Comparison`.
//
// `RedisUpload` is the way back: it writes the export of a backup into a Redis or a Redis Cluster.
