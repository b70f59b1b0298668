public import KVCore

/// A borrowed view of a record. It is valid while its stripe is locked and not written to.
public struct RecordView {
    /// The record's own copy of the key.
    public let key: UnsafeRawBufferPointer
    /// Empty for tombstones.
    public let value: UnsafeRawBufferPointer
    /// The version of the write that made the record.
    public let version: Version
    /// The deadline in milliseconds, by the clock of `merge` and `sweep`; 0 = never, and for tombstones.
    public let expiresAt: UInt64
    /// The record is live until a write replaces it, even after its deadline.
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
    /// It is in place now.
    case stored
    /// A record of the same version is there already: this was a retry.
    case unchanged
    /// A greater version is in place and stays.
    case superseded(Version)
    /// There is no memory for it: what was in place stays.
    case outOfMemory
}
