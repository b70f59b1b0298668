import KVCore
import KVMetadata
import KVServerProtocol
import KVWire

/// A connection's standing with its loop's `Scheduler`.
struct SchedulingState {
    /// The first turns of a connection cost it nothing, so that a handshake that has begun ends before others begin.
    fileprivate static let freeTurns = 3

    /// Whether the connection carries another node's heartbeats or replication, and so need not wait for a turn.
    fileprivate(set) var isUrgent = false
    /// When the connection asked for a turn for its next request.
    fileprivate(set) var queuedAt = LoopTime.zero
    /// Whether that request has had to wait for the responses to earlier ones.
    var wasHeldBack = false
    /// Whether the connection has had a turn since `queuedAt`.
    fileprivate var isUnderWay = false
    fileprivate var share: FairQueueState
    /// It is nil while the connection belongs to no scheduler.
    fileprivate var caller: CallerQueue?
    fileprivate var turnCount = 0
    /// The connection's requests whose responses are pending.
    private(set) var inFlightRequests = InFlightRequests()
    /// The number of the round in which the connection had its last turn.
    fileprivate var round: UInt64 = 0
    fileprivate var flood = FloodThrottle.Standing()
    /// When the connection was throttled, until it has caught up. Meanwhile requests have waited in the client's send
    /// buffer, where the node cannot date them. So all count as that old, and none is executed late (S11).
    fileprivate var throttledAt: LoopTime?

    init(number: UInt64) { share = FairQueueState(number: number) }

    var isQueued: Bool { share.isQueued }

    /// Whose turns the connection takes. Nil = those of the connections that have not authenticated.
    var callerID: CallerID? { caller?.state.pointee.id }

    /// Whether the connection is throttled, or must wait for its responses before it gets another turn. One request
    /// never holds it up.
    var isHeldBack: Bool { flood.isThrottled || inFlightRequests.count > 1 && caller?.isWindowFull == true }

    /// Changes the connection's in-flight requests, and with them its caller's.
    @inline(__always)
    mutating func changeInFlightRequests(_ change: (inout InFlightRequests) -> Void) {
        let before = inFlightRequests.bytes
        change(&inFlightRequests)
        caller?.state.pointee.owedBytes += inFlightRequests.bytes - before
    }
}

/// The connections of one caller that wait for a turn. It is a pointer that the scheduler owns, so that a request needs
/// no reference counting.
private struct CallerQueue: FairQueueElement, Equatable {
    struct Waiter: FairQueueElement {
        let connection: Connection.Pointer

        var share: FairQueueState {
            get { connection.pointee.schedule.share }
            nonmutating set { connection.pointee.schedule.share = newValue }
        }
    }

    struct State: ~Copyable {
        /// Nil for the connections that have not authenticated.
        let id: CallerID?
        var share: FairQueueState
        var shedder: LoadShedder
        let throttle = FloodThrottle()
        let windowBytes: Int
        var waiters = FairQueue<Waiter>()
        /// After a turn that took longer than a round, the caller lets other work pass for as long again.
        var yieldsUntil = StopwatchTime.zero
        /// The sum of its connections' in-flight requests.
        var owedBytes = 0
    }

    let state: UnsafeMutablePointer<State>

    init(_ id: CallerID?, maxWaitMilliseconds: UInt64, windowBytes: Int) {
        state = .allocate(capacity: 1)
        // The nodes' own requests, such as those that copy shards, are few at a time, and none can be done without.
        let shedder = LoadShedder(maxWaitMilliseconds: id == .nodes ? 0 : maxWaitMilliseconds)
        let share = FairQueueState(number: id?.rawValue ?? .max)
        state.initialize(to: State(id: id, share: share, shedder: shedder, windowBytes: windowBytes))
    }

    var share: FairQueueState {
        get { state.pointee.share }
        nonmutating set { state.pointee.share = newValue }
    }

    var isWindowFull: Bool { state.pointee.owedBytes >= state.pointee.windowBytes }

    /// Whether the caller's next connection has had no turn in this round.
    func hasConnection(notServedIn round: UInt64) -> Bool {
        guard let next = state.pointee.waiters.first else { return false }
        return next.connection.pointee.schedule.round != round
    }
}

/// What has happened in a caller's turn so far.
private struct TurnTally {
    var refusingNanoseconds: UInt64 = 0
    /// The time that is not charged, because of `Scheduler.nodesWeight`.
    var freeNanoseconds: UInt64 = 0
    /// Whether requests were left in a socket.
    var leavesBacklog = false
}

/// Decides whom an event loop serves next. It is the one place where a request's time is charged, whatever its port or
/// method. It does no I/O, and reads no clock.
///
/// The loop alternates between other nodes' heartbeats and replication, which never wait here, and *rounds* of about
/// 2 ms for everything else. In a round, callers take *turns*: the one that has used the least time goes next. A caller
/// is a name of the access list, and all connections that have not authenticated count as one. Within a caller's turn
/// its connections are served by the same rule. A round is longer if the callers have waited for long
/// (`MinimumClientTime`).
///
/// A request is never interrupted, so a turn may overrun. Its caller then waits that much longer for the next.
///
/// A request that is forwarded, or waits for replicas and disks, causes work after its turn, which all callers share.
/// So each caller has a *window* for such requests. While that is full, a connection gets a turn only when its own
/// responses have arrived, and only for one batch.
struct Scheduler: ~Copyable {
    static let roundNanoseconds: UInt64 = 2_000_000
    static let turnNanoseconds: UInt64 = 1_000_000
    /// After a wait of this length, epoll stops reporting a connection until its turn.
    static let longWaitMilliseconds: UInt64 = 10
    /// A caller's window at the whole node. The loops divide it, because one of them replicates the writes of all.
    static let nodeWindowBytes = 2 << 20
    private static let minWindowBytes = 256 << 10
    /// The nodes' own requests, such as those that copy shards, get this many times the share of another caller.
    static let nodesWeight: UInt64 = 4
    /// The most time that is charged for one turn. No request takes longer, so the process must have stood still.
    static let maxChargeNanoseconds: UInt64 = 200_000_000

    private let maxWaitMilliseconds: UInt64
    private let windowBytes: Int
    private let anonymous: CallerQueue
    /// Only an edit of the access list can add a caller, so none is ever removed.
    private var callers: [CallerID: CallerQueue] = [:]
    private var waiting = FairQueue<CallerQueue>()
    private var round: UInt64 = 0
    private var minimum = MinimumClientTime()

    /// The caller whose turn it is, and when that began.
    private var caller: CallerQueue?
    private var turnStart = StopwatchTime.zero
    private var tally = TurnTally()
    /// The connection that is being served, unless it has been closed meanwhile.
    private var current: Connection.Pointer?
    private var currentStart = StopwatchTime.zero
    private var wantsAnotherTurn = false

    init(maxWaitMilliseconds: UInt64, loopCount: Int = 1) {
        windowBytes = max(Self.minWindowBytes, Self.nodeWindowBytes / loopCount)
        self.maxWaitMilliseconds = maxWaitMilliseconds
        anonymous = CallerQueue(nil, maxWaitMilliseconds: maxWaitMilliseconds, windowBytes: windowBytes)
    }

    deinit {
        for queue in callers.values + [anonymous] { queue.state.deinitialize(count: 1).deallocate() }
    }

    var isEmpty: Bool { waiting.isEmpty }

    // MARK: Connections

    /// Sets on whose account a connection is served. It must not be queued.
    /// - Parameter account: nil while the connection has not authenticated.
    mutating func assign(_ connection: Connection.Pointer, to account: SchedulingAccount?) {
        let id: CallerID? =
            switch account {
            case nil: nil
            case .replication: .nodes
            case .caller(let id): id
            }
        connection.pointee.schedule.isUrgent = account == .replication
        if let caller = connection.pointee.schedule.caller, caller.state.pointee.id == id { return }
        let caller = if let id { queue(of: id) } else { anonymous }
        connection.pointee.schedule.caller?.state.pointee.owedBytes -=
            connection.pointee.schedule.inFlightRequests.bytes
        caller.state.pointee.owedBytes += connection.pointee.schedule.inFlightRequests.bytes
        connection.pointee.schedule.caller = caller
        // It starts behind those that wait, so that a stream of new connections cannot starve them.
        connection.pointee.schedule.share.due = caller.state.pointee.waiters.virtualTime + Self.turnNanoseconds
    }

    private mutating func queue(of id: CallerID) -> CallerQueue {
        if let known = callers[id] { return known }
        let queue = CallerQueue(id, maxWaitMilliseconds: maxWaitMilliseconds, windowBytes: windowBytes)
        callers[id] = queue
        return queue
    }

    /// Queues a connection that has work to do, unless it is queued already.
    @inline(__always)
    mutating func request(turnFor connection: Connection.Pointer, now: LoopTime) {
        if connection == current {
            wantsAnotherTurn = true
            return
        }
        if connection.pointee.schedule.isQueued { return }
        // The wait for the window counts as time in the queue.
        if !exchange(&connection.pointee.schedule.wasHeldBack, with: false) {
            connection.pointee.schedule.queuedAt = now
            connection.pointee.schedule.isUnderWay = false
        }
        enqueue(connection)
    }

    private mutating func enqueue(_ connection: Connection.Pointer) {
        assert(!connection.pointee.isClosed, "a closed connection gets no turn")
        let queue = connection.pointee.schedule.caller.unsafelyUnwrapped
        queue.state.pointee.waiters.insert(.init(connection: connection))
        if !queue.share.isQueued, queue != caller { waiting.insert(queue) }
    }

    /// Forgets a connection. Requests that it still counts afterwards do not fill its caller's window.
    mutating func remove(_ connection: Connection.Pointer) {
        if connection == current { current = nil }
        connection.pointee.schedule.changeInFlightRequests { $0 = InFlightRequests() }
        guard let queue = connection.pointee.schedule.caller.take(), connection.pointee.schedule.isQueued else {
            return
        }
        queue.state.pointee.waiters.remove(.init(connection: connection))
        if queue.state.pointee.waiters.isEmpty, queue.share.isQueued { waiting.remove(queue) }
    }

    // MARK: Floods

    /// Lets a throttled connection go on, if its time has come.
    func reviewThrottling(of connection: Connection.Pointer, now: LoopTime) {
        guard connection.pointee.schedule.flood.isThrottled, let caller = connection.pointee.schedule.caller else {
            return
        }
        _ = caller.state.pointee.throttle.releases(&connection.pointee.schedule.flood, now: now)
    }

    /// Another node is never throttled, because it forwards the requests of many clients.
    @inline(never)
    private func throttleIfFlooding(_ connection: Connection.Pointer, now: LoopTime) {
        guard let state = caller?.state, state.pointee.shedder.isFlooding, !connection.pointee.isOfNode else { return }
        let number = connection.pointee.protocolState.number
        guard state.pointee.throttle.throttles(number, &connection.pointee.schedule.flood, now: now) else { return }
        connection.pointee.schedule.throttledAt = connection.pointee.schedule.throttledAt ?? now
    }

    /// Returns for how long the requests of a connection that was throttled may have waited. A socket can run empty
    /// before the client's buffer does, so the connection must also have had some time to catch up.
    @inline(never)
    private func waitSinceThrottling(of connection: Connection.Pointer, now: LoopTime) -> UInt64 {
        let isCaughtUp =
            !connection.pointee.schedule.flood.mayBeBehind(now: now) && !connection.pointee.hasBacklog
            && !connection.pointee.hasWaitingFrames
        if isCaughtUp { connection.pointee.schedule.throttledAt = nil }
        return now.milliseconds(since: connection.pointee.schedule.throttledAt ?? now)
    }

    // MARK: Turns

    /// - Parameter polledAt: when the loop last looked for new work.
    /// - Returns: the time until which the round should go on, at least.
    @inline(__always)
    mutating func beginRound(now: StopwatchTime, polledAt: StopwatchTime) -> StopwatchTime {
        round += 1
        minimum.begin(now: now, polledAt: polledAt)
        return minimum.end
    }

    mutating func endRound(now: StopwatchTime) { minimum.finish(now: now, leavesCallers: !isEmpty) }

    /// Begins the next caller's turn. Returns false if the round should end instead, so that the loop looks for new
    /// work first.
    /// - Parameter followsOtherWork: whether the loop has done anything since it last looked.
    @inline(__always)
    mutating func beginTurn(now: StopwatchTime, followsOtherWork: Bool) -> Bool {
        guard let first = waiting.first else { return false }
        if !first.hasConnection(notServedIn: round) {
            // A caller with short turns would otherwise end each round for those behind it.
            guard now < minimum.end else { return false }
            round += 1
        }
        if followsOtherWork, now < first.state.pointee.yieldsUntil { return false }
        caller = waiting.next()
        turnStart = now
        tally = TurnTally()
        return true
    }

    /// Whether the caller whose turn it is has another connection to be served in this round.
    var mayGoOn: Bool { caller?.hasConnection(notServedIn: round) == true }

    private var turnEnd: StopwatchTime { turnStart.later(byNanoseconds: Self.turnNanoseconds) }

    /// The turn of the connection that is being served.
    var turn: Turn {
        guard let current else { return .single }
        // What a client sends behind its token must wait for that token's turn.
        if current.pointee.isAnonymous || !current.pointee.isOfNode && caller?.isWindowFull == true { return .single }
        return Turn(until: turnEnd)
    }

    /// Returns the next connection of the caller whose turn it is, and which of its requests to refuse. Returns nil if
    /// the turn is over.
    @inline(__always)
    mutating func beginConnection(
        now: StopwatchTime,
        lastViewChange: @autoclosure () -> StopwatchTime = .zero
    ) -> (Connection.Pointer, Shedding)? {
        guard mayGoOn, now < turnEnd, let caller, let connection = caller.state.pointee.waiters.next()?.connection
        else { return nil }
        current = connection
        currentStart = now
        wantsAnotherTurn = false
        connection.pointee.schedule.round = round
        let time = LoopTime(now)
        var waited = time.milliseconds(since: connection.pointee.waitingSince)
        if connection.pointee.schedule.throttledAt != nil {
            waited = max(waited, waitSinceThrottling(of: connection, now: time))
        }
        var shedding = caller.state.pointee.shedder.shedding(
            waited: waited,
            queued: time.milliseconds(since: connection.pointee.schedule.queuedAt),
            isForwarded: connection.pointee.isOfNode,
            isUnderWay: exchange(&connection.pointee.schedule.isUnderWay, with: true),
            hasBacklog: connection.pointee.hasBacklog,
            lastViewChange: LoopTime(lastViewChange()),
            now: time
        )
        if caller.state.pointee.shedder.isOverloaded { shedding.overloadedAt = now }
        return (connection, shedding)
    }

    /// Charges the connection that was served, and queues it again if it has asked for that.
    /// - Parameter hasRefused: whether any of its requests was shed.
    @inline(__always)
    mutating func endConnection(now: StopwatchTime, hasRefused: Bool) {
        let used = min(now.nanoseconds(since: currentStart), Self.maxChargeNanoseconds)
        if hasRefused { tally.refusingNanoseconds += used }
        guard let connection = current.take() else { return }
        if connection.pointee.hasBacklog {
            tally.leavesBacklog = true
            if hasRefused { throttleIfFlooding(connection, now: LoopTime(now)) }
        }
        // A handshake that only claims to be a node's gets no extra weight.
        if connection.pointee.isOfNode, connection.pointee.schedule.callerID == .nodes {
            tally.freeNanoseconds += used - used / Self.nodesWeight
        }
        connection.pointee.schedule.turnCount += 1
        // A short turn costs as much as a whole one. So a node's connection, which forwards the requests of many
        // clients, gets at least a whole turn for each single request of the others.
        if connection.pointee.schedule.turnCount > SchedulingState.freeTurns || used > Self.roundNanoseconds {
            let weight = connection.pointee.isOfNode ? forwardingWeight : 1
            connection.pointee.schedule.share.due += max(used, Self.turnNanoseconds) / weight
        }
        guard wantsAnotherTurn else { return }
        // Requests that were read together keep their age.
        enqueue(connection)
    }

    /// The turns of another node's connection for each turn of a client. If many clients wait here, about as many wait
    /// behind that connection. On a slow host a turn serves only a few of them, and the rest would time out.
    private var forwardingWeight: UInt64 { UInt64(min(8, 1 + (caller?.state.pointee.waiters.count ?? 0) / 8)) }

    /// Charges the caller whose turn it was.
    @inline(__always)
    mutating func endTurn(now: StopwatchTime) {
        guard let queue = caller.take() else { return }
        let state = queue.state
        let used = min(now.nanoseconds(since: turnStart), Self.maxChargeNanoseconds)
        let isDrained = state.pointee.waiters.isEmpty && !queue.isWindowFull && !tally.leavesBacklog
        state.pointee.share.due += used - min(used, tally.freeNanoseconds)
        state.pointee.shedder.noteTurn(nanoseconds: used, refusing: tally.refusingNanoseconds, isDrained: isDrained)
        let hasOverrun = used > max(Self.roundNanoseconds, minimum.nanoseconds)
        state.pointee.yieldsUntil = hasOverrun ? now.later(byNanoseconds: used) : .zero
        if !state.pointee.waiters.isEmpty { waiting.insert(queue) }
    }
}

extension Turn {
    init(until end: StopwatchTime) { self.init(until: end) { SteadyClock.stopwatch } }
}
