import KVCore

/// What an answer must wait for (rule S4 of docs/replication.md).
struct Hold {
    enum Need: Int {
        /// A page for a joining replica waits until all replicas have its records in memory.
        case replication
        /// A client's read waits for the commit. In a shard that is not durable, the delivery suffices.
        case read
        /// A write waits for the commit.
        case write
    }

    let shard: Int
    /// Identifies the local replica that has produced the answer.
    let replicaID: UInt64
    let version: Version
    let need: Need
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
    func reached(_ need: Hold.Need) -> Version {
        switch need {
        case .replication: watermarks.replicated
        case .read: isDurable ? watermarks.commit : watermarks.replicated
        case .write: watermarks.commit
        }
    }
}
