// KVImport moves the keys of a running Redis or Valkey, or of a dump file, into a cluster's Redis databases.
//
// A `TemporaryServer` of Redis or Valkey replicates the source, or loads the file, so no code here knows their formats.
// The import copies states, and replays no commands: the `Mirror` learns from key events which keys have changed, reads
// each one as it is now, and writes all of it into its `TargetDatabase`. So a key that has expired in the cluster comes
// back with its next renewal, a retry does no harm, and a thousand changes of one key cost one write.
//
// `RedisImport` orders the phases: the check, the copy, following the source, and the switch with its `Comparison`.
