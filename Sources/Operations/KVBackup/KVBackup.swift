// KVBackup copies records between a running cluster and directories in the format of a node's write-ahead log.
//
// `Backup` writes such a directory. `RecordArchive` reads backups and data directories, and finds the newest value of
// each key. `Restore` writes those values into a cluster, with Redis keys in the layout that `RestoreLayout` finds
// there, and `Export` encodes them for other programs. A `Transfer` retries through pauses and failovers, and tracks
// the progress.
//
// A shard can also tell its changes since a position. `ContinuousBackups` writes those to files, which a `BackupChain`
// joins to a full backup. `DatabaseSharding` writes them back under other names.
