import KVMetadata
import KVStatus

/// A timeout that restarts whenever there is progress, so that it suits shard copies of any size.
struct ProgressTimeout {
    private let duration: Duration
    private var best: CopyProgress?
    private var since: ContinuousClock.Instant?

    init(_ duration: Duration) { self.duration = duration }

    /// Returns whether the timeout has expired. A copy that fails and starts again makes no progress until it gets
    /// further than before.
    mutating func isOver(progress: CopyProgress, now: ContinuousClock.Instant) -> Bool {
        if best.map(progress.isBeyond) ?? true {
            best = progress
            since = now
        }
        return now >= (since ?? now) + duration || Task.isCancelled
    }
}

/// The progress of a cluster's shard copies.
struct CopyProgress {
    let epoch: UInt64
    /// The number of serving replicas on the nodes that have version `epoch` of the shard map.
    let served: Int
    /// The bytes transferred by the copies in progress.
    let bytes: UInt64

    func isBeyond(_ other: CopyProgress) -> Bool { (epoch, served, bytes) > (other.epoch, other.served, other.bytes) }
}

extension ClusterStatus {
    var copyProgress: CopyProgress {
        let epoch = statuses.map(\.mapEpoch).max() ?? 0
        let shards = statuses.filter { $0.mapEpoch == epoch }.flatMap(\.shards)
        return CopyProgress(
            epoch: epoch,
            served: shards.count { $0.state == .serving },
            bytes: shards.reduce(0) { $0 + $1.copiedBytes }
        )
    }
}
