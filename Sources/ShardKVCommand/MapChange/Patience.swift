import KVWire
import ShardKVServer

/// A time-out that counts from the last progress, so that it fits copies of any size.
struct Patience {
    private let duration: Duration
    private var best: CopyProgress?
    private var since = ContinuousClock.now

    init(_ duration: Duration) { self.duration = duration }

    /// A copy that fails and starts again makes no progress until it gets further than before.
    mutating func isOver(progress: CopyProgress, now: ContinuousClock.Instant = .now) -> Bool {
        if best.map(progress.isBeyond) ?? true { (best, since) = (progress, now) }
        return now >= since + duration || Task.isCancelled
    }
}

/// How far the copies of a cluster are.
struct CopyProgress {
    let epoch: UInt64
    /// The replicas that serve by the map of that epoch.
    let served: Int
    /// Of the copies that run.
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
