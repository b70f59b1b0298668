package import KVCore

/// Sixteen bytes by which a node can tell whether it has a record. A version identifies a value, so replicas can
/// compare their records without sending keys or values.
package struct RecordSummary: Equatable, Sendable {
    /// The key's `MemoryPool.hash` at the node that gets the summary.
    package let hash: UInt64
    /// The record's version, complemented for a tombstone.
    package let stamp: UInt64

    package init(hash: UInt64, stamp: UInt64) {
        self.hash = hash
        self.stamp = stamp
    }

    package init(hash: UInt64, version: Version, kind: RecordKind) {
        self.init(hash: hash, stamp: kind == .live ? version.rawValue : ~version.rawValue)
    }

    /// - Parameter hashSeed: the `MemoryPool.hashSeed` of the node that gets the summary.
    package init(_ record: RecordView, hashSeed: UInt64) { self.init(record, KeyHash(seed: hashSeed)) }

    init(_ record: RecordView, _ keyHash: KeyHash) {
        self.init(hash: keyHash(record.key), version: record.version, kind: record.kind)
    }

    /// Tells the record from the others of its page.
    package var id: UInt64 { hash ^ stamp }
}
