public import KVCore

/// The requests of the hot path as the server reads them: their bytes point into the payload or into the decoder's
/// arena, and hold until either is reused.
package struct GetView {
    package var key: UnsafeRawBufferPointer
    package var withMetadata: Bool
    package var metadataOnly: Bool
    package var staleAllowed: Bool
}

/// A Set (`kind == .live`) or a Delete (`kind == .deleted`).
package struct MutationView {
    package var kind: RecordKind
    package var key: UnsafeRawBufferPointer
    package var value: UnsafeRawBufferPointer
    package var ttlMilliseconds: Int64
    package var view: UInt64
    package var version: Version
    package var expiresAt: UInt64
    package var condition: WriteCondition
    package var withVersion: Bool
    package var durability: DurabilityLevel
    /// How long ago the call began, if an earlier attempt may have been executed; else 0.
    package var inDoubtMilliseconds: UInt32 = 0
}

/// What has to be in place for a write to happen.
public struct WriteCondition: Sendable, Hashable {
    /// The key must have no value.
    public var isAbsent: Bool
    /// The key must have a value of this version; `.none` = of any, or none.
    public var version: Version

    package init(isAbsent: Bool = false, version: Version = .none) {
        self.isAbsent = isAbsent
        self.version = version
    }

    package static let none = WriteCondition()

    /// Whatever is in place, the write happens.
    @inlinable
    public var isNone: Bool { !isAbsent && version.isNone }
}
