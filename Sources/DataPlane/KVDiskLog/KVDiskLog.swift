// KVDiskLog persists a node's records in a write-ahead log, which checkpoints keep short. Event loops append to buffers
// and never wait for the disk; one thread flushes those buffers as a group commit. The files are replayed at startup,
// and requests never read them.
//
// Start with `WriteAheadLog` for writing and `LogReplay` for reading. docs/internals/write-ahead-log.md describes the
// format and its guarantees.
