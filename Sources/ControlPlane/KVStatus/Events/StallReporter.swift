package import KVCore

/// Adds events for the gaps between a node's timer ticks that other nodes could mistake for a network fault.
package struct StallReporter: Sendable {
    /// A single gap of this length is a stall.
    package static let stallMilliseconds: UInt64 = 750
    /// Shorter gaps that delay a heartbeat are a stall if they add up to a second within this time, which is as long as
    /// peers remember the faults of a link.
    static let windowMilliseconds: UInt64 = 25_000
    private static let shortGapMilliseconds: UInt64 = 200

    /// When the last single gap of `stallMilliseconds` ended.
    package private(set) var lastStall = MonotonicTime.zero
    private var shortGaps: [(end: MonotonicTime, milliseconds: UInt64)] = []

    package init() {}

    /// Adds an event to the log if the gap that has just ended at `node` is a stall, or completes one.
    package mutating func noteGap(milliseconds gap: UInt64, at node: String, now: MonotonicTime, log: EventLog) {
        guard gap >= Self.shortGapMilliseconds else { return }
        let last = now.earlier(by: gap)
        if gap >= Self.stallMilliseconds {
            lastStall = now
            let text = "its process stalled for \(NodeEvent.text(milliseconds: gap))"
            return log.note(NodeEvent(.stall, at: node, text), from: last, to: now)
        }
        shortGaps.removeAll { now > $0.end + Self.windowMilliseconds }
        shortGaps.append((now, gap))
        guard shortGaps.map(\.milliseconds).reduce(0, +) >= 1000 else { return }
        shortGaps = []
        log.note(NodeEvent(.stall, at: node, topic: "short", "its process stalled repeatedly"), from: last, to: now)
    }
}
