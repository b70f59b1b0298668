import KVCore
import KVMembership
import KVWire

extension NodeHandler {
    /// L1: at the primary every Lock goes through its key's queue, so that it passes no waiter.
    func enqueue(_ lock: LockRequest, _ exchange: Exchange) -> Refusal? {
        do throws(Refusal) { try lock.check(rules) } catch { return error }
        let shard = rules.shard(of: lock.key)
        guard withStream(shard, { $0.role.isPrimary }) else { return write(lock, exchange) }
        guard lock.waitMilliseconds == 0 || table.settings.interests.hasRoomForWaiter else { return .tooManyWaiters }
        _ = LockWaiter(lock, exchange.request.pointee, of: shard, in: waitingRoom, now: exchange.now)
        return nil
    }

    /// Executes a Lock whose wait is over, at the end of a pass.
    /// - Parameter hasTurn: it may take the lock if that is free.
    func execute(_ lock: LockRequest, _ frame: RequestFrame, hasTurn: Bool, now: MonotonicTime) {
        let output = waitingRoom.output
        defer { output.clear() }
        // The wait is no part of the time that the answer takes.
        batchStart = .zero
        lock.encoded().withUnsafeBytes { payload in
            withUnsafePointer(to: frame.with(payload: payload)) { frame in
                let exchange = Exchange(request: frame, now: now, output: output)
                let refusal = withStores {
                    hasTurn ? write(lock, exchange) : write(lock, running: LockOutOfTurn(lock: lock), exchange)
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

/// A Lock behind an earlier waiter. It fails even if the lock is free.
private struct LockOutOfTurn: KeyOperation {
    let lock: LockRequest

    func check(_ rules: RequestRules) {}

    func run(in draft: inout Draft) throws(Refusal) -> MutationResponse {
        let index = draft.find(lock.key)
        guard draft.items[index].hasValue else { return MutationResponse(isConditionFailed: true, ticket: lock.ticket) }
        return try lock.run(in: &draft)
    }
}
