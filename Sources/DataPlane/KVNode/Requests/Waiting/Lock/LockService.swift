import KVCore
import KVMembership
import KVMetadata
import KVReplica
import KVServerProtocol
import KVWire

/// Answers Lock, which is a conditional write that may first wait in its key's queue (rule L1 of
/// docs/internals/replication.md). It also answers each Delete with a condition on the value, which may release a lock
/// or end a wait for one (L4).
final class LockService {
    private let loop: LoopContext
    private let gate: CommitGate
    private let router: RequestRouter
    private let waiting: LazyWaitingRoom
    private let maintenance: LoopMaintenance
    private let queues: LockQueues
    private let withdrawals: LockWithdrawals

    init(
        _ loop: LoopContext,
        gate: CommitGate,
        router: RequestRouter,
        waiting: LazyWaitingRoom,
        maintenance: LoopMaintenance
    ) {
        self.loop = loop
        self.gate = gate
        self.router = router
        self.waiting = waiting
        self.maintenance = maintenance
        queues = loop.node.lockQueues
        withdrawals = loop.node.lockWithdrawals
    }

    /// Executes a Lock at once if nobody holds the lock or waits for it. Otherwise, or if memory is short for a moment,
    /// it queues a `LockWaiter`.
    ///
    /// Only a call that the shard admits may wait. A retry leaves a waiting attempt in doubt, and its caller could then
    /// not replace an id that the shard refuses.
    func lock(_ request: LockRequest.Borrowed, at location: KeyLocation, _ active: ActiveRequest) -> Refusal? {
        let hasQueue = queues.hasWaiters(for: request.key) && !loop.node.ablations.contains(.lockQueue)
        let refusal = execute(request, at: location.hashes, of: location.shard, active) {
            hasQueue ? .joining : .unqueued
        }
        switch refusal {
        case .lockIsHeld: break
        case .awaitsMemory where request.waitMilliseconds > 0: break
        default: return refusal
        }
        let lock = request.copied()
        let frame = active.request.pointee
        let now = active.now
        guard lock.waitMilliseconds == 0 || waiting.room.hasRoom(for: frame.connection, of: frame.caller, now: now)
        else { return .tooManyWaiters }
        _ = LockWaiter(lock, frame, of: location.shard, in: waiting.room, service: self, now: now)
        return nil
    }

    /// Executes a Lock whose wait is over, at the end of an iteration of the event loop.
    /// - Parameter hasTurn: whether the waiter is the first in its queue, and so may take the lock if that is free.
    func execute(
        _ lock: LockRequest,
        _ frame: NodeRequest,
        of shard: Int,
        from place: LockQueues.Place,
        hasTurn: Bool,
        now: MonotonicTime
    ) {
        // After a stall, the wait can end before the loop has read the end of the caller's connection (S11).
        let isAbandoned =
            now < loop.node.context.timerGaps.lastStall(now: now).settledAt && router.isClosedByClient(frame.connection)
        lock.encoded().withUnsafeBytes { payload in
            loop.responder.resume(frame.with(payload: payload), now: now) { active in
                let refusal = lock.withUnpacked { unpacked in
                    loop.withStores { () -> Refusal? in
                        if isAbandoned { return .expired(shard: shard) }
                        guard loop.table.hasReplica(shard) else { return .notHosted(shard: shard) }
                        maintenance.reclaimMemoryIfFull(now: now)
                        let request = LockRequest.Borrowed(unpacked)
                        return execute(request, at: KeyHashes(request.key, loop.pool), of: shard, active) {
                            if queues.standing(of: place, for: lock.key) == .withdrawn { return .withdrawn }
                            return hasTurn ? .first : .behind
                        }
                    }
                }
                if case .awaitsMemory = refusal, lock.waitMilliseconds > 0 {
                    // The request has its ticket by now, so the new waiter takes the place of the old one.
                    let pause: UInt64 = ReplicationTimes.tick
                    _ = LockWaiter(lock, frame, of: shard, in: waiting.room, service: self, pause: pause, now: now)
                } else if let refusal {
                    router.refuse(refusal, active)
                }
            }
        }
    }

    /// Decides the turn and executes the Lock under the shard's lock, so that the owner's Delete on another event loop
    /// either withdraws the Lock or finds it granted.
    @inline(__always)
    private func execute(
        _ request: LockRequest.Borrowed,
        at hashes: KeyHashes,
        of shard: Int,
        _ active: ActiveRequest,
        turn: () -> LockWrite.Turn
    ) -> Refusal? {
        gate.execute(.lock(LockWrite(request: request)), of: shard, active) { replica, write, writer in
            let isWithdrawn = withdrawals.covers(
                write.call,
                receivedBy: LockWithdrawal.latestArrival(ageMilliseconds: request.ageMilliseconds, now: active.now),
                of: LockOwnerID(key: request.key, owner: request.owner, loop.pool)
            )
            let lock = LockWrite(request: request, turn: isWithdrawn ? .withdrawn : turn())
            return replica.execute(.lock(lock), at: hashes, as: write, now: active.now, writer: writer)
        }
    }

    /// Executes a Delete with an `expectedValue`, and withdraws the earlier Locks of the owner that this value names. A
    /// retry does so too, because the first attempt may have run at another primary.
    @inline(never)
    func release(_ delete: DeleteWrite, at location: KeyLocation, _ active: ActiveRequest) -> Refusal? {
        let mutation = Mutation.delete(delete)
        var delayed: (response: MutationResponse, dependency: Dependency)?
        let refusal = gate.execute(mutation, of: location.shard, active) { replica, write, writer in
            let start = writer.offset
            let disposition = replica.execute(mutation, at: location.hashes, as: write, now: active.now, writer: writer)
            guard case .reply(let dependency) = disposition else { return disposition }
            let payload = writer.payload(ofFrameAt: start)
            let hasReleased = !MutationResponse.isConditionFailed(in: payload)
            let withdrawal = LockWithdrawal(call: write.call, hasReleased: hasReleased, executedAt: active.now)
            guard withdrawal.needsRecord || queues.hasWaiters(for: mutation.key) else { return disposition }
            apply(withdrawal, of: delete)
            guard withdrawal.coversSameMillisecond, payload.count < loop.node.budget.roomForWaiters,
                let response = try? MutationResponse(decoding: payload)
            else { return disposition }
            delayed = (response, dependency)
            // This makes the gate discard the frame, and leave the request to this service.
            return .refuse(.lockIsHeld)
        }
        guard let (response, dependency) = delayed else { return refusal }
        _ = DelayedResponse(response, after: dependency, to: active.request.pointee, in: waiting.room, gate: gate)
        return nil
    }

    @inline(never)
    private func apply(_ withdrawal: LockWithdrawal, of delete: DeleteWrite) {
        guard let value = delete.expectedValue, !loop.node.ablations.contains(.lockWithdrawal) else { return }
        let owner = LockOwnerID(key: delete.request.key, owner: value, loop.pool)
        if withdrawal.needsRecord { withdrawals.record(withdrawal, of: owner) }
        queues.apply(withdrawal, of: owner, for: Array(delete.request.key))
    }
}

extension MutationResponse {
    /// Reads `condition_failed` from a response that a node has encoded, without decoding the rest. It is field 1, so
    /// its tag comes first if it is set.
    fileprivate static func isConditionFailed(in payload: UnsafeRawBufferPointer) -> Bool { payload.first == 1 << 3 }
}
