import KVCore
import KVMembership
import KVMetadata
import KVReplica
import KVServerProtocol
import KVWire

/// Answers Lock, which is a conditional write that may first wait in its key's queue (rule L1 of docs/replication.md).
final class LockService {
    private let loop: LoopContext
    private let gate: CommitGate
    private let router: RequestRouter
    private let waiting: LazyWaitingRoom

    init(_ loop: LoopContext, gate: CommitGate, router: RequestRouter, waiting: LazyWaitingRoom) {
        self.loop = loop
        self.gate = gate
        self.router = router
        self.waiting = waiting
    }

    /// Executes a Lock at once if nobody holds the lock or waits for it. Otherwise it queues a `LockWaiter`.
    ///
    /// Only a call that the shard admits may wait. A retry leaves a waiting attempt in doubt, and its caller could then
    /// not replace an id that the shard refuses.
    func lock(_ request: LockRequest.Borrowed, at location: KeyLocation, _ active: ActiveRequest) -> Refusal? {
        let hasQueue = loop.node.lockQueues.hasWaiters(for: request.key) && !loop.node.ablations.contains(.lockQueue)
        let write = LockWrite(request: request, turn: hasQueue ? .joining : .unqueued)
        let refusal = gate.execute(.lock(write), at: location.hashes, of: location.shard, active)
        guard case .lockIsHeld? = refusal else { return refusal }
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
    func execute(_ lock: LockRequest, _ frame: NodeRequest, of shard: Int, hasTurn: Bool, now: MonotonicTime) {
        // After a stall, the wait can end before the loop has read the end of the caller's connection (S11).
        let isAbandoned =
            now < loop.node.stalls.lastStall(now: now).settledAt && router.isClosedByClient(frame.connection)
        lock.encoded().withUnsafeBytes { payload in
            loop.responder.resume(frame.with(payload: payload), now: now) { active in
                let refusal = lock.withUnpacked { lock in
                    loop.withStores { () -> Refusal? in
                        if isAbandoned { return .expired(shard: shard) }
                        guard loop.table.hasReplica(shard) else { return .notHosted(shard: shard) }
                        let write = LockWrite(request: .init(lock), turn: hasTurn ? .first : .behind)
                        let hashes = KeyHashes(write.request.key, loop.pool)
                        return gate.execute(.lock(write), at: hashes, of: shard, active)
                    }
                }
                if let refusal { router.refuse(refusal, active) }
            }
        }
    }
}
