package import KVCore
import KVRedisCommands
import KVRedisKeys
package import KVStorage
import Synchronization

extension ShardStore {
    /// Keeps the bookmarks up to date. Call it for each record that is stored.
    @inline(__always)
    package func bookmarkIfRoot(_ key: UnsafeRawBufferPointer, kind: RecordKind) {
        if TreeRecordKey.mayBeRoot(key) { updateBookmark(key, kind: kind) }
    }

    @inline(never)
    private func updateBookmark(_ key: UnsafeRawBufferPointer, kind: RecordKind) {
        guard TreeRecordKey(key)?.isRoot == true else { return }
        let key = Array(key)
        bookmarks.withLock { kind == .live ? $0.insert(key) : $0.remove(key) }
    }

    /// The key of the large collection to which a root or a page belongs, as the key of its head's record.
    func owner(of record: TreeRecordKey) -> [UInt8]? {
        record.rootKey.withUnsafeBytes { key in
            let hash = pool.hash(key)
            stripe(hash).lock()
            defer { stripe(hash).unlock() }
            return liveRecord(key, hash: hash).flatMap { TreeRoot(decoding: $0.value) }
        }.map { RecordSpace.key.prefix(in: record.partition) + $0.owner }
    }
}

extension TreeID {
    /// Returns the large collection whose key, root or page the record is, or nil for any other record.
    package init?(containing record: RecordView) {
        guard let id = TreeRecordKey(record.key)?.id ?? TreeID(head: record.value) else { return nil }
        self = id
    }
}
