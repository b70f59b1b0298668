import KVCore

/// The keys with one prefix that a replica has written lately, in the order of their versions. It saves a watcher the
/// scan of the shard. The values stay in the table.
struct Journal {
    struct Entry {
        let key: [UInt8]
        let version: Version
        let isTombstone: Bool

        var bytes: Int { 64 + key.count }
    }

    private static let maxCount = 2048

    /// The generation of the replica.
    let generation: UInt64
    /// The journal has the newest write of each key that was written after this version.
    private(set) var from: Version
    private(set) var entries: [Entry] = []
    private(set) var bytes = 0

    init(generation: UInt64, from: Version) {
        self.generation = generation
        self.from = from
    }

    /// - Returns: by how many bytes it has grown.
    mutating func append(_ record: StreamEntry.Record, _ version: Version) -> Int {
        // A later replica of the shard copies its records in no order.
        guard version > from, version >= entries.last?.version ?? .none else { return 0 }
        let entry = Entry(key: Array(record.key), version: version, isTombstone: record.kind != .live)
        entries.append(entry)
        bytes += entry.bytes
        guard entries.count >= Self.maxCount else { return entry.bytes }
        var seen: Set<[UInt8]> = []
        let change = keep(entries.reversed().filter { seen.insert($0.key).inserted }.reversed())
        return entry.bytes + change + (entries.count > Self.maxCount / 2 ? halve() : 0)
    }

    /// Leaves a write out, so it begins anew after it.
    /// - Returns: by how many bytes it has grown, which is not positive.
    mutating func skip(_ version: Version) -> Int {
        guard version >= from, version >= entries.last?.version ?? .none else { return 0 }
        from = version
        return keep([])
    }

    /// Forgets the older half.
    /// - Returns: by how many bytes it has grown, which is not positive.
    mutating func halve() -> Int {
        if entries.isEmpty { return 0 }
        from = entries[(entries.count - 1) / 2].version
        return keep(Array(entries(after: from)))
    }

    func entries(after version: Version) -> ArraySlice<Entry> {
        entries[(entries.lastIndex { $0.version <= version } ?? -1) + 1..<entries.count]
    }

    private mutating func keep(_ kept: [Entry]) -> Int {
        let before = bytes
        (entries, bytes) = (kept, kept.reduce(0) { $0 + $1.bytes })
        return bytes - before
    }
}
