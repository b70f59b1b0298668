public import KVCore

/// A borrowed view of a record. It is valid while its hash table (`Stripe`) is locked and not written to.
public struct RecordView {
    /// The record's own copy of the key.
    public let key: UnsafeRawBufferPointer
    /// The value's bytes. A tombstone, the record of a deleted key, has none.
    public let value: UnsafeRawBufferPointer
    /// The version of the write that made the record.
    public let version: Version
    /// The expiry time in milliseconds, on the clock passed to `merge` and `sweep`. It is 0 for tombstones and for
    /// values that never expire.
    public let expiresAt: UInt64
    /// Whether the record is a live value or a tombstone. An expired value counts as live until a write replaces it.
    public let kind: RecordKind

    @inlinable
    init(
        key: UnsafeRawBufferPointer,
        value: UnsafeRawBufferPointer,
        version: Version,
        expiresAt: UInt64,
        kind: RecordKind
    ) {
        self.key = key
        self.value = value
        self.version = version
        self.expiresAt = expiresAt
        self.kind = kind
    }
}

/// The result of merging a record into a table.
public enum MergeOutcome: Equatable, Sendable {
    /// The record was stored.
    case stored
    /// A record of the same version is there already: this was a retry.
    case unchanged
    /// The table already has this greater version of the key, and keeps it.
    case superseded(Version)
    /// There is no memory for the record. The key keeps its previous state.
    case outOfMemory
}
