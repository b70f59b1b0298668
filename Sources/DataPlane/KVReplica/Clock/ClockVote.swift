import KVCore

/// Finds the wall-clock time on which most nodes agree, from the times in their answers to heartbeats.
///
/// The agreed time is the median, which lies between correct clocks as long as the wrong ones are a minority. Without a
/// majority, the last agreed time runs on by the monotonic clock.
package struct ClockVote: Sendable {
    /// A clock's offset is known only as a range, because the answer took time.
    package typealias Bounds = ClosedRange<ClockOffset>

    /// Clocks that differ by more than this disagree, in milliseconds.
    static let tolerance: Int64 = 2000
    /// Clocks that differ by less than this and a round trip count as equal.
    private static let resolution: Int64 = 50
    private static let longestRoundTrip: UInt64 = 500
    /// How much a monotonic clock may gain or lose.
    private static let driftPercent: Int64 = 3

    private let node: String
    /// For how long an answer counts, in milliseconds.
    private let lifetime: UInt64
    private var answers: [String: (bounds: Bounds, at: MonotonicTime)] = [:]
    private var own: ClockOffset
    private var countedAt: MonotonicTime?
    /// The clocks at the last count, including this node's.
    private var clocks: [(node: String, bounds: Bounds)] = []
    /// The agreed time, or nil if this process has never seen a majority.
    package private(set) var agreed: Bounds?
    /// Whether the last count found a majority.
    private(set) var hasMajority = false

    init(node: String, own: ClockOffset, lifetime: UInt64) {
        self.node = node
        self.own = own
        self.lifetime = lifetime
    }

    /// The best guess: this node's clock, unless the agreed time rules that out.
    package var estimate: ClockOffset { agreed.map { min(max(own, $0.lowerBound), $0.upperBound) } ?? own }

    /// The earliest time that may be the right one.
    var earliest: ClockOffset { agreed?.lowerBound ?? clocks.reduce(own) { min($0, $1.bounds.lowerBound) } }

    /// The latest time that may be the right one.
    var latest: ClockOffset { agreed?.upperBound ?? clocks.reduce(own) { max($0, $1.bounds.upperBound) } }

    mutating func hear(_ wall: WallTime, from peer: String, sentAt: MonotonicTime, now: MonotonicTime) {
        guard sentAt <= now, now <= sentAt + Self.longestRoundTrip else { return }
        answers[peer] = (wall.offset(at: now)...wall.offset(at: sentAt), now)
    }

    /// - Parameter voters: the other nodes that count even while they are silent, or nil if they are not known yet.
    mutating func count(own: ClockOffset, voters: [String]?, now: MonotonicTime) {
        self.own = own
        let drift = Self.drift(since: countedAt, until: now)
        countedAt = now
        clocks = [(node, own...own)]
        for (peer, answer) in answers {
            guard now <= answer.at + lifetime else {
                answers[peer] = nil
                continue
            }
            // So the delays of the network do not blur the time of a cluster whose clocks are right.
            clocks.append(
                (peer, Self.distance(answer.bounds, own...own) <= Self.resolution ? own...own : answer.bounds)
            )
        }
        guard let voters else { return }
        let needed = (clocks.count + voters.count { answers[$0] == nil }) / 2 + 1
        let lower = clocks.map { $0.bounds.lowerBound }.sorted()
        let upper = clocks.map { $0.bounds.upperBound }.sorted()
        hasMajority = zip(upper, lower.dropFirst(needed - 1)).contains { $1 - $0 <= Self.tolerance }
        if hasMajority {
            agreed = lower[(clocks.count - 1) / 2]...upper[clocks.count / 2]
        } else if let last = agreed, Self.distance(last, own...own) <= Self.resolution + drift {
            // This node's clock has not jumped, and it drifts less than the monotonic one. But after a long pause a
            // jump looks like drift, so either clock may be the right one.
            let both = min(last.lowerBound, own)...max(last.upperBound, own)
            agreed = both.upperBound - both.lowerBound <= Self.longestRoundTrip ? own...own : both
        }
    }

    /// How far the peer's clock is ahead of this node's, or nil if it has not answered lately.
    package func lead(of peer: String) -> Int64? {
        answers[peer].map { ($0.bounds.lowerBound + $0.bounds.upperBound) / 2 - own }
    }

    /// The nodes that disagree with the majority, or without one all nodes that were heard, if any of them disagree.
    var suspects: [String] {
        let reference = agreed ?? own...own
        let wrong = clocks.filter { Self.distance($0.bounds, reference) > Self.tolerance }
        return (hasMajority || wrong.isEmpty ? wrong : clocks).map(\.node).sorted()
    }

    /// By how many milliseconds a monotonic clock may have drifted.
    static func drift(since start: MonotonicTime?, until now: MonotonicTime) -> Int64 {
        Int64(now.milliseconds(since: start ?? now)) * driftPercent / 100
    }

    private static func distance(_ one: Bounds, _ other: Bounds) -> Int64 {
        max(0, one.lowerBound - other.upperBound, other.lowerBound - one.upperBound)
    }
}
