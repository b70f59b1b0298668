// KVStorage keeps records in memory. Each shard's `ShardStore` is divided into stripes, which are hash tables with
// their own locks. A table grows one small segment at a time, so no request waits for a full rehash. All memory comes
// from one `MemoryPool`, a slab allocator with a limit.
//
// The module has no threads and reads no clock. Its caller runs expiry, compaction and scans in short slices.
