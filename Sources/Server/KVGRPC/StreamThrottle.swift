internal import KVCore
internal import Synchronization

/// Decides which flooded connections of a port must begin no calls for a while. Any thread may use it.
///
/// Refusing a gRPC call costs about a tenth of answering it, so with retries a node at three times its capacity would
/// do nothing else. A throttled client keeps its calls in its own queue, which costs the node nothing. The connections
/// take turns, and one is throttled only while others keep the node busy.
final class StreamThrottle: Sendable {
    /// The state of one connection.
    struct Standing {
        /// The latest end of its throttling, or nil if it may begin calls.
        fileprivate var throttledUntil: MonotonicTime?
        fileprivate var releasedAt = MonotonicTime.zero

        var isThrottled: Bool { throttledUntil != nil }
    }

    private struct State {
        /// The last connection of whose calls most were shed, and when.
        var lastFlood = (connection: UInt64(0), at: MonotonicTime.zero)
        var changedAt = MonotonicTime.zero
    }

    /// The least time between two changes.
    private static var stepMilliseconds: UInt64 { 50 }
    /// A node that has seen no flood for this long has room for more. A released client empties its queue within it.
    private static var calmMilliseconds: UInt64 { 400 }
    /// While the overload lasts, the connections return one by one, each with a full queue.
    private static var throttledMilliseconds: ClosedRange<UInt64> { 5000...15_000 }
    /// Fewer refusals in one read are no flood.
    private static var leastRefusals: Int { 32 }

    private let state = Mutex(State())

    /// Records what has become of the calls of one read, and returns whether their connection is throttled for that.
    func throttles(_ connection: UInt64, _ standing: inout Standing, refused: Int, of count: Int, now: MonotonicTime)
        -> Bool
    {
        guard refused >= Self.leastRefusals, 2 * refused >= count else { return false }
        return state.withLock { state in
            let isOverloaded = now < state.lastFlood.at + Self.calmMilliseconds
            guard isOverloaded || now >= standing.releasedAt + Self.calmMilliseconds else { return false }
            let other = exchange(&state.lastFlood, with: (connection, now)).connection
            guard isOverloaded, other != connection, !standing.isThrottled,
                now >= state.changedAt + Self.stepMilliseconds
            else { return false }
            state.changedAt = now
            standing.throttledUntil = now + .random(in: Self.throttledMilliseconds)
            return true
        }
    }

    /// Returns whether a throttled connection goes on, because the overload has ended or its turn has come.
    func releases(_ standing: inout Standing, now: MonotonicTime) -> Bool {
        guard let end = standing.throttledUntil else { return false }
        return state.withLock { state in
            let calmSince = max(state.lastFlood.at, state.changedAt)
            // Once several connections have returned without a flood, all others follow.
            let isOver = now >= state.lastFlood.at + 5 * Self.calmMilliseconds
            guard now >= calmSince + Self.calmMilliseconds || isOver || now >= end else { return false }
            state.changedAt = now
            standing = Standing(releasedAt: now)
            return true
        }
    }
}
