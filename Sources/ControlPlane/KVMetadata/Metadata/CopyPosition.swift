package import KVCore

/// The position of a shard's copy in the shard's ordered log of entries (writes), like a log sequence number.
package struct CopyPosition: Sendable, Hashable {
    /// The version of the copy's last entry, or `.none` if the copy has no entry or its disk is damaged.
    package var version: Version
    /// Whether the copy was catching up or is damaged, so that it may hold later records and partial transactions.
    /// Otherwise the copy is exactly the state of the shard at `version`.
    package var isInconsistent: Bool

    package init(version: Version = .none, isInconsistent: Bool = false) {
        self.version = version
        self.isInconsistent = isInconsistent
    }
}
