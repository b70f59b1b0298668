import KVCore

/// The entries (writes) of a shard's replication log that some replica may still lack. An entry is *replicated* once
/// all replicas have it in memory, and then leaves the tail.
///
/// A position is an offset into all bytes that were ever added, so it stays valid while older entries leave.
struct Tail: ~Copyable {
    /// The newest entry's version, or `.none` if the replica has no place in the replication log yet.
    private(set) var last = Version.none
    /// All replicas have the entries up to this one.
    private(set) var replicated = Version.none
    private var bytes = ByteFIFO()
    /// The last entry that `page` has returned, and the position after it.
    private var pageEnd = (version: Version.none, position: 0)

    var byteCount: Int { bytes.count }
    var capacity: Int { bytes.capacity }
    /// The position of the next entry.
    var end: Int { bytes.end }

    /// Adds room for an entry, which the caller writes. It must then `accept` the entry, or `giveBack` all the room.
    @inline(__always)
    mutating func reserve(_ count: Int) -> UnsafeMutableRawPointer { bytes.append(count: count) }

    mutating func giveBack(_ count: Int) { bytes.removeLast(count) }

    mutating func accept(_ version: Version) {
        precondition(version > last, "versions grow")
        last = version
    }

    /// Continues after a version up to which this replica needs no entries.
    mutating func skip(to version: Version) {
        precondition(version >= last, "no entry is rolled back")
        last = version
        markReplicated(through: version)
    }

    mutating func markReplicated(through version: Version) {
        precondition(replicated <= version && version <= last, "a replica has all that is replicated")
        replicated = version
        if bytes.isEmpty { return }
        bytes.removeFirst(version == last ? bytes.count : position(after: version) - bytes.start)
    }

    /// Frees the buffer if it is empty.
    mutating func trim() { bytes.trim() }

    /// Where the first entry above `version` begins.
    func position(after version: Version) -> Int { position(after: version, searchingFrom: bytes.start) }

    @inline(__always)
    private func position(after version: Version, searchingFrom start: Int) -> Int {
        var position = start
        while position < bytes.end, case let entry = entry(at: position), entry.header.version <= version {
            position += entry.bytes
        }
        return position
    }

    /// Returns as many unreplicated entries from `position` on as fit into `maxBytes` (at least one), the version of
    /// the last of them, and the position after it. Returns nil at the end. The bytes are valid until the tail changes.
    func entries(from position: Int = 0, maxBytes: Int) -> (bytes: UnsafeRawBufferPointer, last: Version, end: Int)? {
        let start = max(position, bytes.start)
        guard start < bytes.end else { return nil }
        var count = bytes.end - start
        var newest = last
        if count > maxBytes {
            count = 0
            while start + count < bytes.end {
                let entry = entry(at: start + count)
                if count > 0 && count + entry.bytes > maxBytes { break }
                count += entry.bytes
                newest = entry.header.version
            }
        }
        return (UnsafeRawBufferPointer(start: bytes.address(of: start), count: count), newest, start + count)
    }

    /// Copies as many entries after `version` as fit into `maxBytes` (at least one, if there is any). Reading the tail
    /// page by page takes linear time, because each search starts at the end of the previous page.
    mutating func page(after version: Version, maxBytes: Int) -> [UInt8] {
        let searchStart = version >= pageEnd.version ? max(pageEnd.position, bytes.start) : bytes.start
        let start = position(after: version, searchingFrom: searchStart)
        guard let page = entries(from: start, maxBytes: maxBytes) else { return [] }
        pageEnd = (page.last, page.end)
        return Array(page.bytes)
    }

    /// Whether the tail holds exactly the unreplicated entries. It reads all of them.
    var isContiguous: Bool {
        var position = bytes.start
        var previous = replicated
        while position < bytes.end {
            let entry = entry(at: position)
            guard entry.header.previous == previous else { return false }
            position += entry.bytes
            previous = entry.header.version
        }
        return previous == last
    }

    private func entry(at position: Int) -> ReplicationEntry { ReplicationEntry(start: bytes.address(of: position)) }
}
