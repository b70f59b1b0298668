import KVCore

/// What a reply must wait for before it may leave the node (rule S4 of docs/replication.md). Only a replica makes one.
struct Dependency {
    enum Need: Int {
        /// A page for a joining replica waits until all replicas have its records in memory.
        case replication
        /// A client's read waits for the commit. In a shard that is not durable, the delivery suffices.
        case read
        /// A write waits for the commit.
        case write
    }

    let shard: Int
    /// Identifies the local replica that has produced the reply.
    let replicaID: UInt64
    /// The newest version that the reply reveals, also by what it omits.
    private(set) var version: Version
    /// Nil if the caller accepts uncommitted records, or a mutation test has disabled the wait.
    let need: Need?

    /// Makes the reply also wait for a record that it has examined.
    mutating func include(_ other: Version) { version = max(version, other) }

    /// Whether the reply may be sent. That never becomes true once its replica has been replaced.
    func isMet(by progress: ReplicaProgress) -> Bool {
        guard let need else { return true }
        return replicaID == progress.replicaID && version <= progress.reached(need)
    }
}

/// A replica's state at one moment, by which an event loop releases its held answers.
struct ReplicaProgress {
    let replicaID: UInt64
    let watermarks: Watermarks
    let isDurable: Bool
    /// Since when a durable shard has lacked the members or the working disks for a commit, or nil if it has them.
    let blockedSince: MonotonicTime?

    /// The version up to which answers with this need may be sent.
    @inline(__always)
    func reached(_ need: Dependency.Need) -> Version {
        switch need {
        case .replication: watermarks.replicated
        case .read: isDurable ? watermarks.commit : watermarks.replicated
        case .write: watermarks.commit
        }
    }
}
