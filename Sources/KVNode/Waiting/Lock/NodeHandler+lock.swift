import CKeyValueProto
import KVCore
import KVMembership
import KVWire

extension NodeHandler {
    /// L1: a Lock is executed at once if nobody has the lock or waits for it. Otherwise it goes through its key's
    /// queue.
    func lock(_ request: UnsafePointer<Kv__LockRequest>, at target: Target, _ exchange: Exchange) -> Refusal? {
        if !node.lockQueues.hasWaiters(for: request.pointee.key.view)
            || !withStream(target.shard, { $0.role.isPrimary })
        {
            let refusal = write(.lock(request, .unqueued), at: target.place, of: target.shard, exchange)
            guard case .lockIsHeld? = refusal else { return refusal }
        }
        let lock = LockRequest(request.pointee)
        guard
            lock.waitMilliseconds == 0
                || waitingRoom.hasRoom(for: exchange.request.pointee.connection, now: exchange.now)
        else { return .tooManyWaiters }
        _ = LockWaiter(lock, exchange.request.pointee, of: target.shard, in: waitingRoom, now: exchange.now)
        return nil
    }

    /// Executes a Lock whose wait is over, at the end of a pass.
    /// - Parameter hasTurn: it may take the lock if that is free.
    func execute(_ lock: LockRequest, _ frame: RequestFrame, of shard: Int, hasTurn: Bool, now: MonotonicTime) {
        let output = waitingRoom.output
        defer { output.clear() }
        // The wait is no part of the time that the answer takes.
        batchStart = .zero
        lock.encoded().withUnsafeBytes { payload in
            withUnsafePointer(to: frame.with(payload: payload)) { frame in
                let exchange = Exchange(request: frame, now: now, output: output)
                let refusal = lock.withUnpacked { lock in
                    withStores { () -> Refusal? in
                        guard table.store(shard) != nil else { return .notHosted(shard: shard) }
                        let place = KeyPlace(lock.pointee.key.view, pool)
                        return write(.lock(lock, hasTurn ? .first : .behind), at: place, of: shard, exchange)
                    }
                }
                if let refusal { refuse(refusal, exchange) }
            }
        }
        if output.count > 0 { answers.sendFromLoop(output.bytes, to: frame.connection) }
    }

    /// L3: has the forwarder wait for a lock.
    func forward(_ lock: LockRequest, _ frame: RequestFrame, of shard: Int, now: MonotonicTime) {
        let wait = min(
            UInt64(clamping: lock.waitMilliseconds),
            LockWaiter.longestWait,
            WaitingRoom.latestEnd(of: frame, now: now).milliseconds(since: now)
        )
        var lock = lock
        lock.waitMilliseconds = Int(wait)
        if lock.ticket == 0 { lock.ticket = node.nextTicket() }
        let waiter = ForwardedLock(in: waitingRoom)
        waitingRoom.park(waiter, for: frame)
        let timeout = frame.timeoutMilliseconds == 0 ? MonotonicTime.max : now + UInt64(frame.timeoutMilliseconds)
        let caller = Forwarder.Caller(
            shard: shard,
            address: address(of: frame),
            deadline: min(deadline(of: frame, now: now) + wait, timeout),
            connection: waiter.liveness,
            bytes: frame.payload.count
        )
        node.forwarder.write(lock, for: caller)
    }
}
