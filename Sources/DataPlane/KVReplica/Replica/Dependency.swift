package import KVCore

/// What a response must wait for before it may leave the node (rule S4 of docs/internals/replication.md). Only a
/// replica makes one.
package struct Dependency {
    package enum Need: Int {
        /// A page for a joining replica waits until all replicas have its records in memory.
        case replication
        /// A client's read waits for the commit. In a shard that is not durable, replication suffices.
        case read
        /// A write waits for the commit.
        case write
    }

    package let shard: Int
    /// Identifies the local replica that has produced the response.
    package let replicaID: UInt64
    /// The newest version that the response reveals, also by what it omits.
    package private(set) var version: Version
    /// Nil if the caller accepts uncommitted records, or a mutation test has disabled the wait.
    package let need: Need?

    /// Makes the response also wait for a record that it has examined.
    package mutating func include(_ other: Version) { version = max(version, other) }

    /// Whether the response may be sent. That never becomes true once its replica has been replaced.
    package func isMet(by progress: ReplicaProgress) -> Bool {
        guard let need else { return true }
        return replicaID == progress.replicaID && version <= progress.reached(need)
    }
}

/// A replica's state at one moment, by which an event loop releases its pending responses.
package struct ReplicaProgress {
    package let replicaID: UInt64
    package let watermarks: Watermarks
    package let isDurable: Bool
    /// Since when a durable shard has lacked the members or the working disks for a commit, or nil if it has them.
    package let blockedSince: MonotonicTime?

    /// The version up to which answers with this need may be sent.
    @inline(__always)
    package func reached(_ need: Dependency.Need) -> Version {
        switch need {
        case .replication: watermarks.replicated
        case .read: isDurable ? watermarks.commit : watermarks.replicated
        case .write: watermarks.commit
        }
    }
}
