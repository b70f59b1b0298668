public import Synchronization

/// The Redis databases that a node knows to be sharded. That is permanent, so it may come from any source: the
/// cluster's settings, a committed layout record, or a refusal of another node. Any thread may use it.
public final class ShardedDatabases: Sendable {
    @usableFromInline let bits = Atomic<UInt32>(0)

    package init() {}

    /// Bit N is set if database N is known to be sharded.
    package var mask: UInt32 { bits.load(ordering: .relaxed) }

    /// Whether the database is known to be sharded.
    @inlinable
    public func contains(_ database: Int) -> Bool { bits.load(ordering: .relaxed) &>> database & 1 == 1 }

    package func insert(_ database: Int) { bits.bitwiseOr(1 << database, ordering: .relaxed) }
}
