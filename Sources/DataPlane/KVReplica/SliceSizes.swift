import KVCore

/// How much of a long job a node does at once. Requests that need the same lock or thread wait for one slice, which
/// takes about a millisecond. The node's journals, tombstones and queues have their limits here too.
///
/// Servers use the defaults. The simulation makes them tiny, so that its few records need many slices. All are above 0.
package struct SliceSizes: Sendable {
    /// The number of views (replica lists of shards) that are adopted together.
    package var views = 32
    /// How much of a copied page is merged together, counted by the memory that its records take.
    package var pageBytes = 16 << 10
    /// The size of a message with entries for another node. A message with a single entry may exceed it.
    package var messageBytes = 256 << 10
    /// The size of a page of the deduplication table.
    package var callPageBytes = 256 << 10
    /// How many bytes of changes are read for a watcher.
    package var changeBytes = 256 << 10
    /// How many of a journal's keys are looked up for a watcher.
    package var journalLookups = 512
    /// The number of entries after which a primary asks for a new view number.
    package var viewEntries = Version.maxCount / 4
    /// A limit on the estimated work of any slice of a pass over a shard's table, beside the limit of that pass.
    package var maxScanNanoseconds = Int.max
    /// How many entries the sweep may be ahead of the commit, so that it needs no flush for each slice.
    package var sweptEntries = 256
    /// The total size of the keys that one slice of the sweep may expire.
    package var expiredBytes = 1 << 20
    /// How many messages with entries, and how many bytes of them, may be in flight to another node.
    package var windowMessages = 16
    package var windowBytes = 4 << 20
    /// How many writes of an event loop may wait for a takeover, and how many copies of writes for their entries. The
    /// first limit bounds the time of a visit to a shard, and the second the memory and the time of a pass.
    package var waitersOfShard = 256
    package var waitersOfLoop = 4096
    /// The size limit of a watch's response and of the changes read ahead. A single larger value may exceed it.
    package var watchBytes = 4 << 20
    /// The number of keys at which a journal drops repeated ones, and then its older half if that is not enough.
    package var journalKeys = 2048
    /// The bytes that one write may add to all journals together. Watchers of further prefixes must scan the shard.
    package var journalBytesOfWrite = 128 << 10
    /// How long a tombstone is kept: longer than any write can be in flight.
    package var tombstoneMilliseconds: UInt64 = 60_000
    /// The shortest TTL that a Redis database renews with slack. Shorter ones are those of locks and rate limits.
    package var minSlackTTLMilliseconds: Int64 = 300_000

    package init() {}

    /// The budget for a slice of a pass whose own limit is so many nanoseconds.
    package func scanBudget(_ nanoseconds: Int) -> Int { min(nanoseconds, maxScanNanoseconds) }
}
