package import KVCore
import KVMembership
package import KVRedisKeys

/// The recently written keys of one shard that match a watched prefix, in version order. It lets a watcher find changes
/// without scanning the shard. The values stay in the shard's table.
package struct WatchJournal {
    package struct Entry {
        package let key: [UInt8]
        package let version: Version
        package let isTombstone: Bool
        /// What has happened to the key, in the journal of a feed of key events.
        package var event: KeyEvent?

        var bytes: Int { 64 + key.count }
    }

    /// The table does not know what has happened to a key, so no scan can make up for a journal that lacks events.
    /// Such a journal is therefore this many times longer.
    private static let eventsPerKey = 32

    /// Identifies the local replica whose writes the journal records. It changes when the shard is dropped and
    /// rejoined.
    let replicaID: UInt64
    /// The journal has the newest write of each key that was written after this version.
    package private(set) var from: Version
    private let createdAt: Version
    private(set) var entries: [Entry] = []
    private(set) var bytes = 0

    init(replicaID: UInt64, from: Version) {
        self.replicaID = replicaID
        self.from = from
        createdAt = from
    }

    /// Whether the journal has dropped an entry that is newer than this version.
    package func isTrimmed(after version: Version) -> Bool { from > max(version, createdAt) }

    /// Records a write, and returns the change in the journal's size in bytes.
    mutating func append(_ entry: Entry, maxKeys: Int) -> Int {
        // Ignore out-of-order records, which occur when the node rejoins the shard and copies it.
        guard entry.version > from, entry.version >= entries.last?.version ?? .none else { return 0 }
        entries.append(entry)
        bytes += entry.bytes
        if entry.event != nil { return entry.bytes + (entries.count >= Self.eventsPerKey * maxKeys ? halve() : 0) }
        guard entries.count >= maxKeys else { return entry.bytes }
        RareBranch.journalHasManyKeys.reach()
        var seen: Set<[UInt8]> = []
        let change = keep(entries.reversed().filter { seen.insert($0.key).inserted }.reversed())
        return entry.bytes + change + (entries.count > maxKeys / 2 ? halve() : 0)
    }

    /// Omits a write, which empties the journal and restarts it after that version. Returns the change in size, in
    /// bytes.
    mutating func skip(_ version: Version) -> Int {
        guard version >= from, version >= entries.last?.version ?? .none else { return 0 }
        RareBranch.journalSkipsWrite.reach()
        from = version
        return keep([])
    }

    /// Drops the older half of the entries. Returns the change in size, in bytes.
    mutating func halve() -> Int {
        if entries.isEmpty { return 0 }
        RareBranch.journalTrimmed.reach()
        from = entries[(entries.count - 1) / 2].version
        return keep(Array(entries(after: from)))
    }

    package func entries(after version: Version) -> ArraySlice<Entry> {
        // Search backwards in doubling steps, and then by bisection. That is cheap both for a watcher that is up to
        // date, and for one that reads a long journal page by page.
        var high = entries.count
        var step = 1
        while step <= high, entries[high - step].version > version {
            high -= step
            step *= 2
        }
        var low = max(0, high - step + 1)
        while low < high {
            let middle = (low + high) / 2
            if entries[middle].version > version { high = middle } else { low = middle + 1 }
        }
        return entries[low..<entries.count]
    }

    private mutating func keep(_ kept: [Entry]) -> Int {
        let before = bytes
        entries = kept
        bytes = kept.reduce(0) { $0 + $1.bytes }
        return bytes - before
    }
}
