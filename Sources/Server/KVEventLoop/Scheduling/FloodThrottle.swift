package import KVCore
internal import Synchronization

/// Decides which flooding connections must send no requests for a while. Any thread may use it.
///
/// Refusing a call costs at least a twentieth of answering it, so with retries a node at three to six times its
/// capacity would do nothing else. A throttled client keeps its calls in its own queue, which costs the node nothing.
/// The connections take turns, and one is throttled only while others keep the node busy.
///
/// All times must come from one clock. The type is not generic over it, because each request asks for its standing.
package final class FloodThrottle: Sendable {
    /// The state of one connection.
    package struct Standing {
        /// The latest end of its throttling, or nil if it may send requests.
        fileprivate var throttledUntil: UInt64?
        fileprivate var releasedAt: UInt64 = 0

        package init() {}

        @inline(__always)
        package var isThrottled: Bool { throttledUntil != nil }

        /// Whether it is throttled, or its client may still be emptying its queue.
        func mayBeBehind(now: some Instant) -> Bool { isThrottled || now.milliseconds < releasedAt + calmMilliseconds }
    }

    private struct State {
        /// The last connection that has flooded the node, and when.
        var lastFlood = (connection: UInt64(0), at: UInt64(0))
        var changedAt: UInt64 = 0
    }

    /// The least time between two changes.
    private static var stepMilliseconds: UInt64 { 50 }
    /// A node that has seen no flood for this long has room for more. A released client empties its queue within it.
    private static var calmMilliseconds: UInt64 { 400 }
    /// While the overload lasts, the connections return one by one, each with a full queue.
    private static var throttledMilliseconds: ClosedRange<UInt64> { 5000...15_000 }

    private let state = Mutex(State())

    package init() {}

    /// Records a flood of refused requests, and returns whether their connection is throttled for that.
    package func throttles(_ connection: UInt64, _ standing: inout Standing, now: some Instant) -> Bool {
        // Its last refusals must not get the only connection that is left throttled too.
        if standing.isThrottled { return false }
        let now = now.milliseconds
        return state.withLock { state in
            let isOverloaded = now < state.lastFlood.at + Self.calmMilliseconds
            guard isOverloaded || now >= standing.releasedAt + Self.calmMilliseconds else { return false }
            let other = exchange(&state.lastFlood, with: (connection, now)).connection
            guard isOverloaded, other != connection, now >= state.changedAt + Self.stepMilliseconds else {
                return false
            }
            state.changedAt = now
            standing.throttledUntil = now + .random(in: Self.throttledMilliseconds)
            return true
        }
    }

    /// Returns whether a throttled connection goes on, because the overload has ended or its turn has come.
    package func releases(_ standing: inout Standing, now: some Instant) -> Bool {
        guard let end = standing.throttledUntil else { return false }
        let now = now.milliseconds
        return state.withLock { state in
            let calmSince = max(state.lastFlood.at, state.changedAt)
            // Once several connections have returned without a flood, all others follow.
            let isOver = now >= state.lastFlood.at + 5 * Self.calmMilliseconds
            guard now >= calmSince + Self.calmMilliseconds || isOver || now >= end else { return false }
            state.changedAt = now
            standing.throttledUntil = nil
            standing.releasedAt = now
            return true
        }
    }
}
