import KVCore
import KVMembership
import Synchronization

/// The recent periods in which packets did not get through on some path (rule S11 of docs/internals/replication.md).
///
/// TCP sends lost packets again, even after their program has closed its socket, and doubles its pause each time. So
/// old bytes may still arrive for as long after an outage as that has lasted.
///
/// A sender that is removed from the shard map no longer gets heartbeats, so its outage continues for the 16 minutes in
/// which TCP may retransmit. For 3 s after an outage, a node pings its idle forwarding connections, so that the primary
/// trusts them again before a write needs them.
struct OutageHistory: Equatable {
    private struct Period: Equatable {
        let start: MonotonicTime
        var end: MonotonicTime?
        /// Until the outage ends, it counts as if it had ended at this time.
        var suspendedAt: MonotonicTime?

        var settledAt: MonotonicTime { end.map { OutageHistory.settledAt(start: start, end: $0) } ?? .max }
    }

    /// When the last retransmission after an outage has arrived. Linux pauses for two minutes at most.
    static func settledAt(start: MonotonicTime, end: MonotonicTime) -> MonotonicTime {
        end + min(end.milliseconds(since: start), 120_000) + 1000
    }

    private var periods: [Period] = []

    var isEmpty: Bool { periods.isEmpty }
    var isOngoing: Bool { periods.last.map { $0.end == nil } ?? false }
    /// When the last outage ended. It is zero while that is ongoing, and once it has settled.
    var lastEnd: MonotonicTime { periods.last?.end ?? .zero }

    /// - Parameters:
    ///   - start: since when the path has been silent, or nil if it works.
    ///   - isSuspended: whether the further silence counts only once it has ended.
    mutating func update(silentSince start: MonotonicTime?, isSuspended: Bool = false, now: MonotonicTime) {
        if let start, !isOngoing { periods.append(Period(start: start)) }
        if isOngoing {
            let last = periods.count - 1
            periods[last].suspendedAt = isSuspended ? periods[last].suspendedAt ?? now : nil
            if start == nil { periods[last].end = now }
        }
        periods.removeAll { $0.settledAt <= now }
    }

    /// For how many milliseconds an outage may have held up a call.
    /// - Parameters:
    ///   - sentAfter: a time before which the call was certainly not sent.
    ///   - arrivedAt: when it reached this machine.
    func delay(sentAfter: MonotonicTime, arrivedAt: MonotonicTime, now: MonotonicTime) -> UInt64 {
        periods.reduce(0) { longest, period in
            let period = Period(start: period.start, end: period.end ?? period.suspendedAt)
            guard sentAfter < period.end ?? .max, now < period.settledAt else { return longest }
            return max(longest, max(arrivedAt, period.end ?? now).milliseconds(since: max(period.start, sentAfter)))
        }
    }
}

/// Notes when the node was cut off, and when each other node was out of contact. Any thread may read it.
final class OutageRecorder: Sendable {
    struct Contents: Equatable {
        var own = OutageHistory()
        var peers: [String: OutageHistory] = [:]
    }

    /// A silence is noticed within this time, even between nodes that exchange only rare heartbeats.
    private let noticeMilliseconds: UInt64
    private let storage = Mutex(Contents())
    private let changes = Atomic(0)

    init(noticeMilliseconds: UInt64) { self.noticeMilliseconds = noticeMilliseconds }

    var contents: Contents { storage.withLock { $0 } }
    /// It changes with `contents`.
    var revision: Int { changes.load(ordering: .acquiring) }

    /// Call it on every tick.
    func update(_ connectivity: Connectivity, now: MonotonicTime) {
        let starts = connectivity.silentPeers.mapValues { max($0, now.earlier(by: noticeMilliseconds)) }
        storage.withLock { contents in
            let before = contents
            // A node may accept writes without its peers for days, and must not distrust idle connections for so long.
            contents.own.update(
                silentSince: connectivity.isolation == .none ? nil : starts.values.max(),
                isSuspended: connectivity.isolation == .acceptingWrites,
                now: now
            )
            for node in Set(starts.keys).union(contents.peers.keys) {
                contents.peers[node, default: OutageHistory()].update(silentSince: starts[node], now: now)
                if contents.peers[node]?.isEmpty == true { contents.peers[node] = nil }
            }
            if contents != before { changes.add(1, ordering: .releasing) }
        }
    }
}
