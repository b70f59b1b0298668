package import KVCore

/// How far a copy of a shard reaches in the shard's stream.
package struct CopyPosition: Sendable, Hashable {
    /// The version of the copy's last entry; none = it has no entry, or its disk is damaged.
    package var version: Version
    /// False = the copy is exactly the shard after that entry. True = it was catching up or is damaged, so it may
    /// have some later records, and parts of transactions.
    package var isMixed: Bool

    package init(version: Version = .none, isMixed: Bool = false) {
        self.version = version
        self.isMixed = isMixed
    }
}
