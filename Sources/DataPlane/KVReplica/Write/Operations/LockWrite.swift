import KVCore
package import KVWire

/// Takes a lock, or reports its owner. `LockService` does the waiting.
package struct LockWrite: WriteOperation {
    /// The request's position in the lock's queue, which decides when it fails.
    package enum Turn {
        /// Nobody waits for the lock. If another owner has it, the call is refused, and then joins the queue.
        case unqueued
        /// Others wait for the lock. Unless the caller owns it, the call is refused, and then joins the queue.
        case joining
        /// The call is first in the queue, and fails only if another owner has the lock.
        case first
        /// The call is behind another waiter, and also fails if the lock is free.
        case behind
        /// The owner has given up since it began the call, which always fails.
        case withdrawn
    }

    package let request: LockRequest.Borrowed
    var turn: Turn

    package init(request: LockRequest.Borrowed, turn: Turn = .unqueued) {
        self.request = request
        self.turn = turn
    }

    func check(_ rules: RequestRules) throws(Refusal) {
        try rules.check(request.key, value: request.owner.count, ttlMilliseconds: request.ttlMilliseconds)
        if request.owner.isEmpty || request.ttlMilliseconds == 0 {
            throw .invalid("a lock needs an owner that is not empty, and a time to live above 0")
        }
    }

    func run(in draft: inout Draft, _ response: Draft.Response) throws(Refusal) {
        let item = draft.find(request.key)
        response.wasFound = item.hasValue
        let mayTake = item.hasValue ? item.value.hasSameBytes(as: request.owner) : turn == .unqueued || turn == .first
        if mayTake, turn != .withdrawn {
            draft.set(item, to: request.owner, ttlMilliseconds: request.ttlMilliseconds)
            response.version = draft.version
            return
        }
        if turn == .unqueued || turn == .joining { throw .lockIsHeld }
        try draft.returnValue(of: item, in: response)
        response.isConditionFailed = true
        response.ticket = request.ticket
        response.version = item.version
        response.ttlMillisecondsRemaining = draft.ttlMillisecondsRemaining(of: item)
    }
}
