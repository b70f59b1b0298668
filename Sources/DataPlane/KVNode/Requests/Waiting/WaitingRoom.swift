import KVCore
import KVMembership
import KVRedisKeys
import KVReplica
import KVServerProtocol
import KVShardMap
import KVWire
import Synchronization

/// The watchers and lock waiters of one event loop. They run at the end of each pass (iteration), for a bounded time,
/// so that they do not delay other requests for long.
final class WaitingRoom {
    /// Delivers events from any thread to the event loop.
    final class Mailbox: WatchTargetListener {
        enum Event: Sendable {
            case written(WatchTarget)
            case wake(waiter: Int)
            /// Another node has answered a watcher's request.
            case relayed(waiter: Int, request: Int, Result<WatchResponse, RPCError>)
        }

        private let wake: @Sendable () -> Void
        private let events = Mutex<[Event]>([])
        private let hasEvents = Atomic(false)

        init(wake: @escaping @Sendable () -> Void) { self.wake = wake }

        func post(_ event: Event) {
            let hadEvents = events.withLock { events in
                events.append(event)
                return hasEvents.exchange(true, ordering: .releasing)
            }
            if !hadEvents { wake() }
        }

        func wasWritten(_ watchTarget: WatchTarget) { post(.written(watchTarget)) }

        fileprivate func take() -> [Event] {
            guard hasEvents.load(ordering: .acquiring) else { return [] }
            return events.withLock { events in
                hasEvents.store(false, ordering: .relaxed)
                return exchange(&events, with: [])
            }
        }
    }

    /// The state from which a waiter chooses between this node's replica of a shard and another node's.
    struct Route: Equatable {
        /// The id of this node's replica if it is in sync and holds a read lease, and nil otherwise.
        var leased: UInt64?
        var isPrimary = false
        var view: UInt64 = 0
        /// The nodes with in-sync replicas, the primary first.
        var members: [String] = []
        var isUnassigned = false
    }

    /// The limit on the estimated time that all waiters together run in one pass, in nanoseconds.
    private static let passBudget = 200_000
    /// The most idle watchers that are evicted at once.
    private static let maxEvictions = 1000
    /// How long the successors in a `WakeupQueue` give a waiter that has left to use its turn.
    private static let turnMilliseconds: UInt64 = 50

    let loop: LoopContext
    let watchIndex: WatchIndex
    let mailbox: Mailbox
    var random: SeededRandom
    /// The watchers that are kept for their caller's next request, by `WatchCursor.Header.name`.
    var restingWatchers: [UInt64: Watcher] = [:]
    private(set) var isDraining = false

    private var waiters: [Int: Waiter] = [:]
    private var lastNumber = 0
    /// The memory used by each connection's waiters.
    private var bytesByConnection: [UInt64: Int] = [:]
    /// The earliest time for the next attempt to free memory by evicting idle watchers.
    private var reliefAt = MonotonicTime.zero
    private var scheduled = ReadyWaiterQueue()
    /// The waiting requests, by connection and request id.
    private var requests: [UInt64: [UInt32: Waiter]] = [:]
    private var listeners: [ObjectIdentifier: [Int: Waiter]] = [:]
    /// The listeners that take turns, by watch target.
    private var queues: [ObjectIdentifier: WakeupQueue] = [:]
    private var routes: [Route]
    /// The shards whose routes a waiter has changed since they were last refreshed.
    private var lostLeases: Set<Int> = []
    /// `ShardedDatabases.mask` when the routes were last refreshed.
    private var shardedMask: UInt32 = 0
    private var routesDueAt = MonotonicTime.zero
    /// The earliest `dueAt` of any waiter, and the time of the last search for due waiters.
    private var nextDueAt = MonotonicTime.max
    private var searchedAt = MonotonicTime.zero
    private var passBeganAt = MonotonicTime.zero

    init(_ loop: LoopContext) {
        self.loop = loop
        watchIndex = loop.table.settings.watchIndex
        mailbox = Mailbox(wake: loop.wake)
        random = SeededRandom(seed: loop.node.context.secretNumber(for: "watches of loop \(loop.index)"))
        routes = Array(repeating: Route(), count: loop.table.shardCount)
    }

    var count: Int { waiters.count }

    // MARK: Waiters

    func nextNumber() -> Int {
        lastNumber += 1
        return lastNumber
    }

    /// Attaches a request to a waiter, and schedules the waiter to run at the end of this pass.
    func park(_ waiter: Waiter, for frame: NodeRequest) {
        waiters[waiter.number] = waiter
        if waiter.owner?.connection != frame.connection {
            charge(-waiter.bytes, to: exchange(&waiter.owner, with: (frame.connection, frame.caller)))
            charge(waiter.bytes, to: waiter.owner)
        }
        waiter.request = (frame.connection, frame.requestID)
        waiter.interruption = isDraining ? .askAgain : nil
        requests[frame.connection, default: [:]][frame.requestID] = waiter
        schedule(waiter)
    }

    /// Detaches a waiter from its request, which has been answered.
    func unpark(_ waiter: Waiter) {
        stopListening(waiter)
        guard let (connection, id) = waiter.request.take(), requests[connection]?[id] === waiter else { return }
        requests[connection]?[id] = nil
        if requests[connection]?.isEmpty == true { requests[connection] = nil }
    }

    func remove(_ waiter: Waiter) {
        unpark(waiter)
        book(-waiter.bytes, for: waiter)
        waiters[waiter.number] = nil
    }

    func book(_ bytes: Int, for waiter: Waiter) {
        waiter.bytes += bytes
        loop.node.budget.waiters.add(bytes, ordering: .relaxed)
        charge(bytes, to: waiter.owner)
    }

    private func charge(_ bytes: Int, to owner: Waiter.Owner?) {
        guard let (connection, caller) = owner, bytes != 0 else { return }
        caller.usage.waiters.add(bytes, ordering: .relaxed)
        let sum = bytesByConnection[connection, default: 0] + bytes
        bytesByConnection[connection] = sum == 0 ? nil : sum
    }

    /// Whether there is memory for another waiter. The callers that use the most are refused first, and among theirs
    /// the connections that do. Before refusing, it evicts watchers without a request, and keys and prefixes that
    /// nobody waits for.
    func hasRoom(for connection: UInt64, of caller: Caller, now: MonotonicTime) -> Bool {
        var fits: Bool {
            let own = caller.usage.waiters.load(ordering: .relaxed)
            let free = loop.node.budget.roomForWaiters
            let ofConnection = loop.access.isMember(connection) ? 0 : bytesByConnection[connection] ?? 0
            return ofConnection < Caller.Usage.room(ownBytes: own, freeBytes: free)
        }
        if fits || now < reliefAt { return fits }
        reliefAt = now + loop.node.times.heartbeat
        for name in Array(restingWatchers.keys.prefix(Self.maxEvictions)) {
            restingWatchers.removeValue(forKey: name).map(remove)
        }
        watchIndex.forgetUnused(now: now, isCrowded: true)
        return fits
    }

    func schedule(_ waiter: Waiter) {
        if !exchange(&waiter.isScheduled, with: true) { scheduled.append(waiter) }
    }

    /// Schedules the waiter with this number, unless it has left.
    func schedule(number: Int) { waiters[number].map(schedule) }

    func schedule(_ waiter: Waiter, at time: MonotonicTime) {
        waiter.dueAt = time
        nextDueAt = min(nextDueAt, time)
    }

    /// Wakes the waiter at the next write to a key or prefix. To miss no write, the waiter must read after this call.
    func listen(_ waiter: Waiter, to watchTarget: WatchTarget, now: MonotonicTime) {
        watchIndex.listen(to: watchTarget, mailbox, now: now)
        if waiter.awaited === watchTarget { return }
        stopListening(waiter)
        waiter.awaited = watchTarget
        let id = ObjectIdentifier(watchTarget)
        guard waiter.takesTurns else {
            listeners[id, default: [:]][waiter.number] = waiter
            return
        }
        queues[id, default: WakeupQueue()].insert(waiter)
    }

    private func stopListening(_ waiter: Waiter) {
        guard let watchTarget = waiter.awaited.take().map(ObjectIdentifier.init) else { return }
        if waiter.takesTurns { return leaveQueue(waiter, of: watchTarget) }
        listeners[watchTarget]?[waiter.number] = nil
        if listeners[watchTarget]?.isEmpty == true { listeners[watchTarget] = nil }
    }

    private func leaveQueue(_ waiter: Waiter, of watchTarget: ObjectIdentifier) {
        for next in queues[watchTarget]?.remove(waiter) ?? [] where !loop.node.ablations.contains(.passTurn) {
            schedule(next, at: min(next.dueAt, passBeganAt + Self.turnMilliseconds))
        }
        if queues[watchTarget]?.isEmpty == true { queues[watchTarget] = nil }
    }

    /// The latest time at which a request must stop waiting for its response to arrive before the caller's timeout. It
    /// is `.max` if there is no timeout.
    static func latestEnd(of frame: NodeRequest, now: MonotonicTime) -> MonotonicTime {
        let timeout = UInt64(frame.timeoutMilliseconds)
        return timeout == 0 ? .max : now + (timeout - min(500, timeout / 4))
    }

    // MARK: Interruptions

    func cancel(_ requestID: UInt32, of connection: UInt64) {
        if let waiter = requests[connection]?[requestID] { interrupt([waiter], .callerLeft) }
    }

    func cancelAll(of connection: UInt64) {
        if let waiters = requests[connection] { interrupt(Array(waiters.values), .callerLeft) }
    }

    func endWaits(isDraining: Bool) {
        if isDraining { self.isDraining = true }
        interrupt(requests.values.flatMap(\.values), .askAgain)
    }

    private func interrupt(_ waiters: [Waiter], _ interruption: Waiter.Interruption) {
        for waiter in waiters.sorted(by: { $0.number < $1.number }) {
            if waiter.interruption != .callerLeft { waiter.interruption = interruption }
            schedule(waiter)
        }
        loop.wake()
    }

    // MARK: Routes

    func route(of shard: Int) -> Route { routes[shard - 1] }

    /// Records that the local replica has lost its read lease, so that waiters are woken when the lease returns. The
    /// other waiters hear of the loss when the routes are next refreshed.
    func noteLostLease(of shard: Int) {
        routes[shard - 1].leased = nil
        lostLeases.insert(shard)
    }

    private func refreshRoutes(now: MonotonicTime) {
        routesDueAt = now + loop.node.times.lease / 10
        var changed: [Int] = []
        for shard in 1...routes.count {
            let view = loop.node.directory.view(of: shard)
            var route = Route(view: view?.number ?? 0, members: view?.members.map(\.node) ?? [])
            route.isUnassigned = loop.node.directory.isUnassigned(shard)
            if loop.table.hasReplica(shard) {
                let hasLease = loop.table.hasLease(shard, now: now)
                (route.leased, route.isPrimary) = loop.withReplica(shard) {
                    (hasLease && $0.role.isMember ? $0.replicaID : nil, $0.role.isPrimary)
                }
            }
            if exchange(&routes[shard - 1], with: route) != route || lostLeases.contains(shard) {
                changed.append(shard)
            }
        }
        lostLeases = []
        // The watchers of a database that has become sharded must end.
        let mask = loop.settings.shardedDatabases.mask
        if exchange(&shardedMask, with: mask) != mask { changed = Array(1...routes.count) }
        if !changed.isEmpty { notify(waiters.values.filter { $0.concerns(changed) }) }
    }

    // MARK: The pass

    func run(now: MonotonicTime) {
        passBeganAt = now
        for event in mailbox.take() { take(event, now: now) }
        if !waiters.isEmpty, now >= routesDueAt { refreshRoutes(now: now) }
        if now >= searchAt { findDueWaiters(now: now) }
        var budget = Self.passBudget
        while budget > 0, let waiter = scheduled.next() {
            waiter.isScheduled = false
            guard waiters[waiter.number] === waiter else { continue }
            budget -= 1000
            waiter.run(now: now, budget: &budget)
        }
    }

    /// The time at which the event loop should next run the waiters.
    var dueAt: MonotonicTime { !scheduled.isEmpty ? .zero : waiters.isEmpty ? .max : min(routesDueAt, searchAt) }

    /// The time of the next search for due waiters. More waiters make it less frequent, down to once in 100 ms for
    /// 10,000.
    private var searchAt: MonotonicTime { max(nextDueAt, searchedAt + UInt64(min(100, waiters.count / 100))) }

    private func findDueWaiters(now: MonotonicTime) {
        searchedAt = now
        nextDueAt = .max
        var due: [Waiter] = []
        for waiter in waiters.values {
            if waiter.dueAt <= now { due.append(waiter) } else { nextDueAt = min(nextDueAt, waiter.dueAt) }
        }
        notify(due)
    }

    private func take(_ event: Mailbox.Event, now: MonotonicTime) {
        switch event {
        case .written(let watchTarget):
            let listeners = listeners.removeValue(forKey: ObjectIdentifier(watchTarget)) ?? [:]
            for waiter in listeners.values.sorted(by: { $0.number < $1.number }) {
                waiter.awaited = nil
                waiter.noticeWrite()
            }
            guard let first = queues[ObjectIdentifier(watchTarget)]?.noteWrite() else { return }
            // Listen again for the rest of the queue, in case the first leaves before it does so itself.
            watchIndex.listen(to: watchTarget, mailbox, now: now)
            first.noticeWrite()
        case .wake(let number): waiters[number]?.notice()
        case .relayed(let number, let request, let result):
            (waiters[number] as? Watcher)?.take(result, of: request, now: now)
        }
    }

    private func notify(_ waiters: [Waiter]) {
        for waiter in waiters.sorted(by: { $0.number < $1.number }) { waiter.notice() }
    }
}
