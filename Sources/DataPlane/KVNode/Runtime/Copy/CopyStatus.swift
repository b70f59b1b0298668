import KVCore
import KVStatus
import KVWire

/// What `shardkv status` tells of one shard's copy, over all of its attempts.
struct CopyStatus {
    /// A copy is a problem after so long without an advance, or for a minute after so many setbacks.
    private static let stallMilliseconds: UInt64 = 10_000
    private static let maxSetbacks = 3

    let startedAt: MonotonicTime
    /// The newest attempt, and its source while it runs.
    var id: UInt64 = 0
    var source: String?
    var keys = 0
    var bytes = 0
    /// What has last held the copy up since it advanced.
    var obstacle: CopyObstacle?
    /// Whether only a part of the deduplication table has arrived since the last setback.
    var hasPartialCalls = false

    private var advancedAt: MonotonicTime
    /// How often work had to be repeated, and why and when the last time.
    private var setbacks: (count: Int, last: CopyObstacle?, at: MonotonicTime) = (0, nil, .zero)
    /// The share of the present pass that is done, and the first such measurement.
    private var share = 0.0
    private var firstShare: (share: Double, at: MonotonicTime)?

    init(now: MonotonicTime) {
        startedAt = now
        advancedAt = now
    }

    /// - Parameter share: how much of the present pass is done, from 0 to 1.
    mutating func noteAdvance(to share: Double, now: MonotonicTime) {
        if firstShare == nil || share <= self.share { firstShare = (share, now) }
        self.share = share
        advancedAt = now
        obstacle = nil
    }

    mutating func noteSetback(_ cause: CopyObstacle, now: MonotonicTime) {
        setbacks = (setbacks.count + 1, cause, now)
        hasPartialCalls = false
    }

    mutating func noteEnd(of error: RPCError?) {
        defer { source = nil }
        guard let error else { return obstacle = nil }
        if error.reason == .memoryFull {
            obstacle = .memory
        } else {
            obstacle = error.code == .cancelled ? .dropped : .failure(source: source ?? "", error.message)
        }
    }

    /// Why the copy does not come to an end, or nil if it does.
    func problem(at now: MonotonicTime) -> CopyObstacle? {
        if let obstacle, now >= advancedAt + Self.stallMilliseconds { return obstacle }
        return setbacks.count >= Self.maxSetbacks && now < setbacks.at + 60_000 ? setbacks.last : nil
    }

    /// The time that the present pass still needs at its pace so far, or 0 in its first second.
    func remainingMilliseconds(at now: MonotonicTime) -> UInt64 {
        guard let firstShare, share > firstShare.share, now >= firstShare.at + 1000 else { return 0 }
        let elapsed = Double(now.milliseconds(since: firstShare.at))
        return UInt64(min(1e12, elapsed * (1 - share) / (share - firstShare.share)))
    }
}
