import KVCore
import KVOperations
import KVRedisCommands
import KVRedisKeys
import KVWire

/// Identifies the root and the pages of a large Redis collection in a whole cluster.
struct TreeName: Hashable, Sendable {
    private let partition: RedisPartition
    private let id: TreeID

    init(of record: TreeRecordKey) {
        partition = record.partition
        id = record.id
    }

    /// Returns nil unless the record is the Redis key of a large collection.
    init?(ofHead value: Bytes, at key: some Collection<UInt8>) {
        guard let id = TreeID(head: value), let partition = RedisPartition(ofRecord: key),
            key.starts(with: RecordSpace.key.prefix(in: partition))
        else { return nil }
        self.partition = partition
        self.id = id
    }

    var keyPrefix: [UInt8] { RecordSpace.key.prefix(in: partition) }
    /// The key of the root, with which the keys of the pages begin.
    var rootKey: [UInt8] { RecordSpace.tree.prefix(in: partition) + id.rootName }
    /// The version of the write that has made the collection a large one.
    var creation: Version { Version(rawValue: id.version) }
}

/// Gathers the records of the large Redis collections in an archive, which come in no order, and joins each collection
/// into one record. So `restore` and `export` see one key, and no page.
final class ArchivedTrees {
    private struct Header: BitwiseCopyable {
        let keyBytes: Int
        let deadline: UInt64
        let version: Version
    }

    private static let bucketBytes = 32 << 20

    /// All records of a collection are in the same bucket.
    private let buckets: SpillBuckets<Header>

    /// - Parameter bytes: an upper bound for the size of the records.
    init(bytes: Int) { buckets = SpillBuckets(count: bytes / Self.bucketBytes + 1) }

    /// Keeps a record if it is a part of a large collection, and returns whether it is.
    func keep(_ record: RecordArchive.Record) -> Bool {
        let head = record.value.withUnsafeBytes { TreeName(ofHead: $0, at: record.key) }
        guard let tree = head ?? record.key.withUnsafeBytes(TreeRecordKey.init).map(TreeName.init(of:)) else {
            return false
        }
        let header = Header(keyBytes: record.key.count, deadline: record.deadline, version: record.version)
        buckets.append(header, record.key + record.value, to: Int(tree.hashValue.magnitude % UInt(buckets.count)))
        return true
    }

    var bucketCount: Int { buckets.count }

    /// Calls `body` with each whole collection of a bucket, and returns the keys of those that are damaged. Of several
    /// records of a page, the last one counts.
    /// - Throws: if the temporary file has failed.
    func join(_ bucket: Int, _ body: (RecordArchive.Record) -> Void) throws(CommandFailure) -> [[UInt8]] {
        let assembler = TreeAssembler()
        try buckets.drain(bucket) { header, bytes in
            let key = Array(bytes[..<header.keyBytes])
            let value = Array(bytes[header.keyBytes...])
            assembler.add(.init(key: key, value: value, deadline: header.deadline, version: header.version))
        }
        return assembler.join(body)
    }
}

/// Joins the records of some large collections in memory.
private final class TreeAssembler {
    /// A record's value, at a fixed address.
    private final class Value {
        let bytes: UnsafeMutableRawBufferPointer

        init(_ value: [UInt8]) {
            bytes = .allocate(byteCount: value.count, alignment: 1)
            bytes.copyBytes(from: value)
        }

        deinit { bytes.deallocate() }
    }

    private var heads: [(record: RecordArchive.Record, tree: TreeName)] = []
    /// Each collection's root and pages, by their names in `RecordSpace.tree`.
    private var pages: [TreeName: [[UInt8]: Value]] = [:]

    func add(_ record: RecordArchive.Record) {
        if let tree = record.value.withUnsafeBytes({ TreeName(ofHead: $0, at: record.key) }) {
            heads.append((record, tree))
            return
        }
        guard let page = record.key.withUnsafeBytes(TreeRecordKey.init) else { return }
        let name = record.key.dropFirst(RecordSpace.tree.prefix(in: page.partition).count)
        pages[TreeName(of: page), default: [:]][Array(name)] = Value(record.value)
    }

    /// Calls `body` with each whole collection, and returns the keys of those that are damaged.
    func join(_ body: (RecordArchive.Record) -> Void) -> [[UInt8]] {
        var damaged: [[UInt8]] = []
        for (head, tree) in heads {
            let records = pages[tree] ?? [:]
            let bytes = records.values.reduce(0) { $0 + $1.bytes.count }
            let joined = head.value.withUnsafeBytes { value in
                head.key.dropFirst(tree.keyPrefix.count).withUnsafeBytes { key in
                    StoredCollection.joined(head: value, key: key, maxBytes: bytes) {
                        records[Array($0)].map { Bytes($0.bytes) }
                    }
                }
            }
            guard let joined, joined.withUnsafeBytes({ StoredCollection(decoding: $0) != nil }) else {
                damaged.append(head.key)
                continue
            }
            pages[tree] = nil
            body(
                RecordArchive.Record(
                    key: head.key,
                    value: joined,
                    deadline: head.deadline,
                    version: head.version,
                    isJoined: true
                )
            )
        }
        return damaged
    }
}
