package import KVCore
package import KVWire

/// Brings a Set or a Delete to the primary of its shard, which brings it to all replicas.
///
/// Every attempt carries the same stamp, so that the server recognises what it has executed. The write is stamped anew
/// only when the old stamp certainly failed (R4): then no attempt with it is in doubt, that is left without a clear
/// answer. While the primary does not answer, a newer view is looked for, and the write goes to the primary of that
/// one.
package struct WritePlan<Request: MutationRequest>: CallPlan {
    private struct Attempt {
        let node: String
        let incarnation: UInt64
        let view: UInt64
        let sentAt: UInt64
        var isUnderWay = true

        func reached(_ other: Attempt) -> Bool { node == other.node && incarnation == other.incarnation }
    }

    /// What the primary had in place of the write.
    private struct Refusal {
        let view: UInt64
        let version: Version
    }

    package let deadline: UInt64
    private let began: UInt64
    private let attemptMilliseconds: UInt64
    private var request: Request

    private var attempts: [Attempt] = []
    /// An attempt ended without a clear answer: the write may have happened.
    private var isInDoubt = false
    private var refusal: Refusal?
    /// When the same primary is asked again, and for how often.
    private var retryAt: UInt64 = 0
    private var retries = 0
    /// The last error, which says whether the retry takes from the budget.
    private var lastError: RPCError?
    private var isOutOfBudget = false
    private var failures: [CallFailure.Replica] = []
    private var outcome: Result<WriteOutcome, CallFailure>?

    /// - Parameters:
    ///   - request: stamped; its time to live is as of `began`.
    ///   - began: when the call did, in milliseconds.
    ///   - attemptMilliseconds: how long the primary may take before a newer view is looked for.
    package init(_ request: Request, began: UInt64, deadline: UInt64, attemptMilliseconds: UInt64) {
        self.request = request
        self.began = began
        self.deadline = deadline
        self.attemptMilliseconds = attemptMilliseconds
    }

    package var version: Version { request.version }

    package mutating func next(_ context: CallContext) -> CallStep<Request, WriteOutcome> {
        if let outcome { return .end(outcome) }
        if context.now >= deadline { return .end(.failure(failure(.noAnswer))) }
        let attempt = nextAttempt(context)
        if let current = attempts.last(where: { $0.isUnderWay && $0.reached(attempt) }) {
            let patienceEnd = current.sentAt + attemptMilliseconds
            return context.now < patienceEnd
                ? .wait(until: patienceEnd) : .wait(until: nil, looksForView: true)
        }
        if attempts.contains(where: { $0.reached(attempt) }) {
            if context.now < retryAt { return .wait(until: retryAt, looksForView: true) }
            if let step = payForRetry(context) { return step }
        }
        let elapsed = context.now - min(began, context.now)
        request.inDoubtMilliseconds = mayHaveHappened ? UInt32(clamping: max(1, elapsed)) : 0
        attempts.append(attempt)
        request.view = attempt.view
        return .ask(node: attempt.node, request.aged(byMilliseconds: elapsed))
    }

    package mutating func ended(_ number: Int, _ result: Result<MutationResponse, RPCError>, _ context: CallContext) {
        attempts[number].isUnderWay = false
        lastError = nil
        retryAt = context.now
        switch result {
        case .success(let response) where response.isConditionFailed:
            // An earlier attempt may have changed what this one found.
            outcome = mayHaveHappened ? inDoubt() : .success(.conditionFailed(current: response.current))
        case .success(let response) where response.isSuperseded:
            refused(Refusal(view: attempts[number].view, version: response.current), context)
        case .success: outcome = .success(.written(request.version))
        case .failure(let error): failed(attempts[number], error, context)
        }
    }

    package func failure(_ error: RPCError) -> CallFailure {
        let silent = attempts.filter { $0.isUnderWay }.map { CallFailure.Replica(node: $0.node, error: error) }
        var failure = CallFailure.write(failures + silent, isInDoubt: mayHaveHappened, isOutOfBudget: isOutOfBudget)
        if error.code == .cancelled { failure.code = .cancelled }
        return failure
    }

    private var mayHaveHappened: Bool { isInDoubt || attempts.contains { $0.isUnderWay } }

    /// To the primary; as long as no view is known, to each node in turn, which tells it.
    private func nextAttempt(_ context: CallContext) -> Attempt {
        let route = context.route
        if route.hasView {
            let incarnation = route.primaryIncarnation
            return Attempt(node: route.nodes[0].name, incarnation: incarnation, view: route.view, sentAt: context.now)
        }
        let nodes = route.members + route.others
        let node = nodes[attempts.count { !$0.isUnderWay } % nodes.count]
        return Attempt(node: node, incarnation: 0, view: route.view, sentAt: context.now)
    }

    /// A newer version was in place. It wins, unless the write is stamped above it.
    private mutating func refused(_ refusal: Refusal, _ context: CallContext) {
        let before = self.refusal?.view == refusal.view ? self.refusal : nil
        self.refusal = refusal
        if let before, refusal.version > before.version, request.condition.isNone, !refusal.version.isConditional {
            // It came to the primary after this call began, and did not depend on what it replaced: this write was
            // overwritten at once.
            outcome = .success(.written(request.version))
        } else if !mayHaveHappened {
            let version = context.stamp(refusal.version, !request.condition.isNone)
            if version > refusal.version {
                request.version = version
            } else {
                let message = "the key has a version of the year 2200 or later, which no write can replace"
                outcome = .failure(CallFailure(.outOfRange, message))
            }
        } else if before != nil || !request.condition.isNone {
            outcome = inDoubt()
        }
    }

    private func inDoubt() -> Result<WriteOutcome, CallFailure> {
        .failure(.write(failures, isInDoubt: true, isOutOfBudget: false))
    }

    private mutating func failed(_ attempt: Attempt, _ error: RPCError, _ context: CallContext) {
        failures.removeAll { $0.node == attempt.node }
        failures.append(CallFailure.Replica(node: attempt.node, error: error))
        if error.mayHaveExecuted { isInDoubt = true }
        guard error.isTransient || error.mayHaveExecuted || error.code == .unavailable else {
            outcome = .failure(failure(error))
            return
        }
        lastError = error
        // The same primary by a newer view: nothing to wait for.
        if error.isRedirect, context.route.view != attempt.view, context.route.hasView { return }
        retryAt = context.now + RetryWait.milliseconds(after: error, attempt: retries, context.random)
        retries += 1
    }

    /// Another attempt at the same primary adds load, if it may have executed the last one, or is overloaded.
    /// - Returns: nil = go on.
    private mutating func payForRetry(_ context: CallContext) -> CallStep<Request, WriteOutcome>? {
        guard let lastError, !lastError.isRedirect, !lastError.isUnsent, !context.mayRetry() else { return nil }
        isOutOfBudget = true
        if lastError.reason == .overloaded { return .end(.failure(failure(lastError))) }
        // The shard may soon have another primary, which costs nothing.
        retryAt = context.now + RetryWait.milliseconds(attempt: retries, context.random)
        return .wait(until: retryAt, looksForView: true)
    }
}
