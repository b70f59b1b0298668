package import KVCore
package import KVMembership
package import KVStatus
import Synchronization

/// The wall clock of the cluster, which a `ClockVote` derives from the clocks of all nodes. The node uses it instead of
/// its host's clock, so that one wrong clock does no harm. Any thread may read it.
package final class ClusterClock: Sendable {
    private struct State {
        var vote: ClockVote
        var voters: [String]?
        /// The peers whose clocks have been logged as different from this node's.
        var reported: Set<String> = []
    }

    private let host: any HostClocks
    private let state: Mutex<State>
    /// `ClockVote.estimate`, for requests, which take no lock.
    private let estimate: Atomic<ClockOffset>
    private let earliestOffset: Atomic<ClockOffset>
    private let lead = Atomic<Int64>(0)
    /// The time that the disk shows to have passed, if there is one.
    private let passed: ClockOffset?

    package init(node: String, times: ReplicationTimes, passed: ClockOffset?, host: any HostClocks) {
        let own = host.wall.offset(at: host.now)
        self.host = host
        self.passed = passed
        state = Mutex(State(vote: ClockVote(node: node, own: own, lifetime: times.isolation)))
        estimate = Atomic(own)
        earliestOffset = Atomic(own)
    }

    package var wall: WallTime { wall(at: host.now) }

    @inline(__always)
    func wall(at now: MonotonicTime) -> WallTime { WallTime(now, estimate.load(ordering: .relaxed)) }

    /// The earliest time that may be the right one. An absolute deadline that is converted by it is never early.
    package func earliest(at now: MonotonicTime) -> WallTime { WallTime(now, earliestOffset.load(ordering: .relaxed)) }

    /// The latest time that may be the right one.
    func latest(at now: MonotonicTime) -> WallTime {
        let vote = vote
        return WallTime(now, vote.agreed?.upperBound ?? max(vote.latest, passed ?? .min))
    }

    /// How far the cluster's clock is ahead of the host's, in milliseconds.
    package var correction: Int64 { lead.load(ordering: .relaxed) }

    package var vote: ClockVote { state.withLock { $0.vote } }

    /// Reads the host's clock again. Call it on every tick.
    /// - Parameter voters: see `ClockVote.count`.
    package func update(voters: [String]?) { count { state, _ in state.voters = voters } }

    /// Takes the time from a peer's answer to a heartbeat. Returns an event if the two clocks have begun to differ.
    package func hear(_ wall: WallTime, from peer: String, sentAt: MonotonicTime) -> ReplicationEvent? {
        count { state, now in state.vote.hear(wall, from: peer, sentAt: sentAt, now: now) }
        return state.withLock { state in
            guard let lead = state.vote.lead(of: peer), abs(lead) > ClockVote.tolerance else {
                state.reported.remove(peer)
                return nil
            }
            return state.reported.insert(peer).inserted ? .clockDiffers(node: peer, milliseconds: lead) : nil
        }
    }

    private func count(after change: (inout State, MonotonicTime) -> Void) {
        state.withLock { state in
            let now = host.now
            let wall = host.wall
            change(&state, now)
            state.vote.count(own: wall.offset(at: now), voters: state.voters, now: now)
            lead.store(state.vote.estimate - wall.offset(at: now), ordering: .relaxed)
            earliestOffset.store(state.vote.earliest, ordering: .relaxed)
            estimate.store(state.vote.estimate, ordering: .relaxed)
        }
    }

    package var problems: [Problem] {
        let vote = vote
        if vote.hasMajority { return vote.suspects.map { .clockDiffers($0, limitSeconds: ClockVote.tolerance / 1000) } }
        return vote.suspects.isEmpty ? [] : [.noAgreedTime(vote.suspects)]
    }
}
