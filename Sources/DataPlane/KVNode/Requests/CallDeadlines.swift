import KVCore
import KVMembership
import KVReplica
import KVServerProtocol
import KVWire

/// Works out how much time the calls of one event loop have left, so that no write is executed long after its caller
/// has given up (rule S11 of docs/internals/replication.md).
///
/// A call's timeout counts from the arrival of its bytes. That misses the time for which they could not arrive, or lay
/// deep in a pipeline while the process stood still. So around `OutageHistory`, a write counts as being as old as it
/// may be.
///
/// A client may also give up before its timeout, and Redis clients do not transmit theirs. So after a stall, a closed
/// connection counts as an expired timeout.
final class CallDeadlines {
    /// Tells from the arrivals on one connection which bytes cannot be old. TCP keeps their order, so once any have got
    /// through, all that were waiting follow within some round trips.
    private struct Progress {
        /// All bytes that were sent before this time have arrived.
        private(set) var caughtUpAt = MonotonicTime.zero
        private var heardAt: MonotonicTime?
        /// When the loop last left bytes in the socket. Its own slowness may then hold the old ones back.
        var backlogAt = MonotonicTime.zero

        /// Returns when the bytes that came together with these began to arrive.
        mutating func note(arrival: MonotonicTime) -> MonotonicTime {
            if let heardAt, arrival < max(heardAt, backlogAt) + catchUpMilliseconds {
                return min(arrival, heardAt + catchUpMilliseconds)
            }
            caughtUpAt = exchange(&heardAt, with: arrival) ?? .zero
            return arrival
        }
    }

    private static var catchUpMilliseconds: UInt64 { 500 }
    /// By how much a write that only may be old can exceed its timeout. It covers the lag of `Progress`.
    private static var graceMilliseconds: UInt64 { 1000 }
    /// Even an idle loop runs once a second.
    private static var stallMilliseconds: UInt64 { 2000 }

    private let node: Node
    private let access: AccessControl
    private let router: RequestRouter
    private var network = OutageRecorder.Contents()
    private var revision = 0
    /// When this loop stood still. Its whole machine may have, so these are outages too.
    private var stalls = OutageHistory()
    private var ranAt: MonotonicTime
    private var hasOutages = false
    private var connections: [UInt64: Progress] = [:]
    /// The last stall of the node or of this loop.
    private var stall = TimerGaps.Stall()
    /// Until when calls from the time of `stall` may be waiting. The pipeline of a closed connection extends it.
    private var checksClientsUntil = MonotonicTime.zero

    init(_ loop: LoopContext, router: RequestRouter) {
        self.router = router
        node = loop.node
        access = loop.access
        ranAt = node.environment.now
    }

    /// Call it before each batch, and in each pass of the loop.
    @inline(__always)
    func advance(to now: MonotonicTime) { if now > ranAt { refresh(now: now) } }

    @inline(never)
    private func refresh(now: MonotonicTime) {
        let last = exchange(&ranAt, with: now)
        let hasStalled = now > last + Self.stallMilliseconds
        stall = stall.merged(with: hasStalled ? .between(last, and: now) : node.context.timerGaps.lastStall(now: now))
        checksClientsUntil = max(checksClientsUntil, stall.settledAt)
        let isAfterStall = now < checksClientsUntil
        guard hasOutages || hasStalled || isAfterStall || revision != node.outages.revision else { return }
        if hasStalled { stalls.update(silentSince: last, now: now) }
        stalls.update(silentSince: nil, now: now)
        if exchange(&revision, with: node.outages.revision) != revision { network = node.outages.contents }
        hasOutages =
            (isAfterStall || !stalls.isEmpty || network != OutageRecorder.Contents())
            && !node.ablations.contains(.absences)
        if !hasOutages { connections = [:] }
    }

    func noteBacklog(of connection: UInt64) {
        if hasOutages { connections[connection, default: Progress()].backlogAt = ranAt }
    }

    func forget(_ connection: UInt64) { connections[connection] = nil }

    /// Shortens a request's timeout by its age, and marks it if it is too old to write.
    @inline(__always)
    func apply(to request: inout NodeRequest, now: StopwatchTime) {
        if hasOutages || now.nanoseconds(since: request.call.startedAt) >= 1_000_000 { shorten(&request, now: now) }
    }

    @inline(never)
    private func shorten(_ request: inout NodeRequest, now: StopwatchTime) {
        let call = request.call
        if hasOutages, isAbandoned(call, now: now) {
            request.hasExpired = true
            checksClientsUntil = max(checksClientsUntil, ranAt + NodeRequest.defaultTimeout)
        }
        guard call.arrivedAt != ClientCall.undated, !request.method.isForMembers, !node.ablations.contains(.writeAge)
        else { return }
        var limit = NodeRequest.defaultTimeout
        if call.timeoutMilliseconds > 0 {
            limit = UInt64(call.timeoutMilliseconds)
            request.setTimeLeft(limit - min(limit, call.waitedMilliseconds(now: now)))
        }
        guard hasOutages, case let delay = delay(of: call, now: now), delay > Self.graceMilliseconds,
            request.method.isWrite
        else { return }
        let left = limit - min(limit, delay - Self.graceMilliseconds)
        // A Run that only reads keeps its time.
        if left == 0 {
            // Its caller may be there after all. Its retry should then find a connection that has caught up.
            if !request.hasExpired, call.port != .peer {
                request.refusalDelayMilliseconds = UInt16(min(Self.catchUpMilliseconds + 50, limit * 3 / 4))
            }
            request.hasExpired = true
        } else if left < request.timeoutMilliseconds || request.timeoutMilliseconds == 0 {
            request.setTimeLeft(left)
        }
    }

    /// Whether a call may have waited through a stall, and its client has closed the connection.
    @inline(never)
    private func isAbandoned(_ call: ClientCall, now stopwatch: StopwatchTime) -> Bool {
        guard ranAt < checksClientsUntil, call.port != .peer, access.acceptedAt(call.connection) < stall.end,
            !node.ablations.contains(.closedConnections)
        else { return false }
        // A blocking command, such as BLPOP, has no arrival time.
        if call.arrivedAt != ClientCall.undated {
            let arrivedAt = ranAt.earlier(by: stopwatch.nanoseconds(since: call.arrivedAt) / 1_000_000)
            _ = connections[call.connection, default: Progress()].note(arrival: arrivedAt)
            let caughtUpAt = connections[call.connection]?.caughtUpAt ?? .zero
            guard arrivedAt < stall.settledAt, caughtUpAt < stall.end else { return false }
        }
        return router.isClosedByClient(call.connection)
    }

    /// For how many milliseconds outages may have held a call up.
    private func delay(of call: ClientCall, now stopwatch: StopwatchTime) -> UInt64 {
        let path = call.port == .peer ? network.peers[access.node(of: call.connection)] ?? OutageHistory() : network.own
        if path.isEmpty, stalls.isEmpty { return 0 }
        var arrivedAt = ranAt.earlier(by: stopwatch.nanoseconds(since: call.arrivedAt) / 1_000_000)
        // While another node's heartbeats are late, so may all its bytes be.
        if call.port != .peer || !path.isOngoing {
            arrivedAt = connections[call.connection, default: Progress()].note(arrival: arrivedAt)
        }
        let caughtUpAt = connections[call.connection]?.caughtUpAt ?? .zero
        let sentAfter = min(arrivedAt, max(caughtUpAt, access.acceptedAt(call.connection)))
        return max(
            path.delay(sentAfter: sentAfter, arrivedAt: arrivedAt, now: ranAt),
            stalls.delay(sentAfter: sentAfter, arrivedAt: arrivedAt, now: ranAt)
        )
    }
}
