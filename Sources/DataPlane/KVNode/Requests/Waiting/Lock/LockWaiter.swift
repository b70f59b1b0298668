import KVCore
import KVMembership
import KVReplica
import KVServerProtocol
import KVStorage
import KVWire
import Synchronization

/// A Lock request that waits for its turn at the primary (rule L1 of docs/internals/replication.md). Nothing is written
/// until its wait ends and it is executed.
final class LockWaiter: Waiter {

    private let lock: LockRequest
    /// The request's frame, without its payload.
    private let frame: NodeRequest
    private let shard: Int
    private let reply: DeferredReply
    private unowned let service: LockService
    private var place: LockQueues.Place
    private let queuedAt: MonotonicTime
    /// When the caller's timeout expires, or nil if it has none.
    private let deadline: MonotonicTime?
    /// For a forwarded request, the time at which the forwarding node is told to retry, just before its request times
    /// out.
    private let repeatAt: MonotonicTime
    /// Until when the waiter does not try to take the lock, because the shard has just lacked the memory.
    private let pauseEnd: MonotonicTime

    private var loop: LoopContext { room.loop }
    private var queues: LockQueues { loop.node.lockQueues }

    init(
        _ lock: LockRequest,
        _ frame: NodeRequest,
        of shard: Int,
        in room: WaitingRoom,
        service: LockService,
        pause: UInt64 = 0,
        now: MonotonicTime
    ) {
        let loop = room.loop
        let latestEnd = WaitingRoom.latestEnd(of: frame, now: now)
        let isForwarded = loop.access.isMember(frame.connection)
        let waitEnd = now + min(UInt64(clamping: lock.waitMilliseconds), DeduplicationTimeouts.longestLockWait)
        self.lock = lock
        self.frame = frame.with(payload: UnsafeRawBufferPointer(start: nil, count: 0))
        self.shard = shard
        self.service = service
        queuedAt = now
        pauseEnd = now + pause
        reply = loop.responder.deferReply(to: frame)
        deadline = frame.timeoutMilliseconds == 0 ? nil : now + UInt64(frame.timeoutMilliseconds)
        repeatAt = isForwarded ? latestEnd : .max
        place = LockQueues.Place(
            ticket: loop.node.lockTicket(lock.ticket, for: lock.key, of: frame.caller).time,
            call: loop.node.ablations.contains(.lockRetry) ? .none : lock.callerID.owned(by: frame.callOwner),
            owner: lock.key.withUnsafeBytes { key in
                lock.owner.withUnsafeBytes { LockOwnerID(key: key, owner: $0, loop.pool) }
            },
            waitEnd: isForwarded ? waitEnd : min(waitEnd, latestEnd),
            mailbox: room.mailbox,
            waiter: 0
        )
        super.init(in: room)
        place.waiter = number
        place = queues.enter(place, for: lock.key)
        room.book(1024 + 2 * lock.key.count + lock.owner.count, for: self)
        room.park(self, for: frame)
    }

    override func concerns(_ shards: [Int]) -> Bool { shards.contains(shard) }

    override func run(now: MonotonicTime, budget: inout Int) {
        budget -= 5000
        let standing = queues.standing(of: place, for: lock.key)
        if standing == .replaced {
            return refuse(.inDoubt("the call was superseded by its retry", mayRepeat: true, view: nil))
        }
        if interruption == .callerLeft { return refuse(RPCError(.cancelled, "the wait for the lock is cancelled")) }
        if now >= deadline ?? place.waitEnd + NodeRequest.defaultTimeout, !loop.node.ablations.contains(.writeAge) {
            return refuse(Refusal.expired(shard: shard).error(method: .lock, node: loop.node))
        }
        if standing == .withdrawn { return execute(false, now: now) }
        let isFirst = standing == .first
        var expiresAt = obstacle(isFirst: isFirst, now: now)
        guard expiresAt != nil, interruption == nil, now < place.waitEnd else { return execute(isFirst, now: now) }
        guard now < repeatAt else { return refuse(.lockIsHeld) }
        if isFirst {
            let watchTarget = room.watchIndex.watchTarget(
                in: lock.key,
                isPrefix: false,
                shards: shard...shard,
                now: now
            )
            room.listen(self, to: watchTarget, now: now)
            // Check again: another thread may have released the lock before `listen` subscribed to its key.
            expiresAt = obstacle(isFirst: true, now: now)
        }
        guard let expiresAt else { return execute(isFirst, now: now) }
        room.schedule(self, at: min(expiresAt, place.waitEnd, repeatAt))
    }

    /// Returns the latest time at which to check the lock again, or nil if the request should be executed now.
    private func obstacle(isFirst: Bool, now: MonotonicTime) -> MonotonicTime? {
        loop.withReplica(shard) { replica in
            guard replica.role.isPrimary, let store = replica.records,
                place.call.isNone || replica.isNew(place.call)
            else { return nil }
            if !place.call.isNone { replica.noteLockWait(until: place.waitEnd) }
            if now < pauseEnd { return pauseEnd }
            let holder = store.withRecord(lock.key) { record in
                record.hasValue(at: now) ? (isOwn: record.value.elementsEqual(lock.owner), end: record.expiresAt) : nil
            }
            guard let holder = holder ?? nil else { return isFirst ? nil : .max }
            if holder.isOwn { return nil }
            return isFirst && holder.end != 0 ? MonotonicTime(milliseconds: holder.end) : .max
        }
    }

    /// Executes the request. The waiter leaves the queue only afterwards, so that its successor finds the lock taken.
    private func execute(_ isFirst: Bool, now: MonotonicTime) {
        var request = lock
        let tickets = LockTickets(secret: loop.node.context.secret, caller: self.frame.caller.id, key: lock.key)
        request.ticket = tickets.ticket(for: place.ticket)
        request.waitMilliseconds = interruption == nil ? Int(place.waitEnd.milliseconds(since: now)) : 0
        request.ageMilliseconds += Int(now.milliseconds(since: queuedAt))
        var frame = self.frame
        if let deadline { frame.setTimeLeft(deadline.milliseconds(since: now)) }
        room.remove(self)
        service.execute(request, frame, of: shard, from: place, hasTurn: isFirst, now: now)
        queues.leave(place, for: lock.key)
    }

    private func refuse(_ error: RPCError) {
        reply.send(error)
        room.remove(self)
        queues.leave(place, for: lock.key)
    }
}

/// Represents a Lock that this node has forwarded to the primary. It tells the forwarder to stop retrying when the wait
/// is interrupted.
final class ForwardedLock: Waiter {
    private(set) var liveness: ConnectionLiveness

    init(in room: WaitingRoom, probe: (any ConnectionProbe)?) {
        liveness = ConnectionLiveness(probe: probe)
        super.init(in: room)
    }

    override func run(now: MonotonicTime, budget: inout Int) {
        if interruption != nil { liveness.hasEnded.store(true, ordering: .relaxed) }
        // The forwarder drops its reference to `liveness` once it has answered.
        guard interruption == nil, !isKnownUniquelyReferenced(&liveness) else { return room.remove(self) }
        room.schedule(self, at: now + room.loop.node.times.lease)
    }
}

extension RPCError {
    /// Tells a node that forwarded a Lock to retry at once. The primary sends it before that request times out (L3).
    static let lockIsHeld = RPCError(.unavailable, "the lock has another owner: retry", reason: .lockIsHeld)
}
