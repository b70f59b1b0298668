internal import KVCore
internal import KVWire

/// The state machine of a write, which retries at the shard's primary until it gets an answer (rule S5 in
/// docs/internals/replication.md).
///
/// Every attempt carries the same call id, so the write takes effect once. If the primary does not answer, the client
/// looks for a newer view (list of the shard's replicas), and also takes a detour: it sends the call to another
/// replica, which forwards it. A replicating client also sends its first attempt to the other members (S10).
///
/// All times are in milliseconds, on the clock of `CallContext.now`.
struct WritePlan<Request: MutationRequest>: CallPlan {
    let deadline: UInt64
    let longPoll: LongPollBudget?
    #if ABLATIONS
        private var ablations: Set<ClientAblation> = []
    #endif
    private let attemptMilliseconds: UInt64
    private let calls: CallIDs
    private let replicates: Bool
    private var request: Request
    /// The shard for which the call id was issued.
    private var shard: Int?

    private var attempts: [WriteAttempt] = []
    private var receipts: Receipts?
    /// Whether an earlier attempt may have taken effect, although the write has no result yet.
    private var isInDoubt = false
    /// The error with which the shard refused the call id as too old. The write may restart with a new id only if all
    /// attempts in flight turn out not to have been executed.
    private var expiredCallIDError: RPCError?
    /// When to retry at the same primary. `backoffCount` counts the backoffs so far.
    private var retryAt: UInt64 = 0
    private var backoffCount = 0
    /// The number of nodes that were tried and skipped as the primary while no view is known.
    private var skippedNodeCount = 0
    /// Whether the last attempt at the primary could not be sent, or was the second in a row without an answer.
    private var isPrimaryUnreachable = false
    /// When the next detour may begin.
    private var detourAt: UInt64 = 0
    private var isOutOfBudget = false
    private var failures: [CallFailure.Replica] = []
    private var outcome: Result<MutationResponse, CallFailure>?

    /// - Parameters:
    ///   - request: the write. If it has no call id yet, it gets one from `calls`.
    ///   - replicates: whether to send the request to all members, and accept their receipts as its answer.
    ///   - attemptMilliseconds: how long to wait for the primary before polling for a newer view.
    init(
        _ request: Request,
        calls: CallIDs,
        replicates: Bool,
        deadline: UInt64,
        attemptMilliseconds: UInt64,
        longPoll: LongPollBudget? = nil
    ) {
        self.longPoll = longPoll
        self.request = request
        self.calls = calls
        self.replicates = replicates
        self.deadline = deadline
        self.attemptMilliseconds = attemptMilliseconds
    }

    #if ABLATIONS
        func without(_ rules: Set<ClientAblation>) -> Self {
            var plan = self
            plan.ablations = rules
            return plan
        }
    #endif

    mutating func next(_ context: CallContext) -> CallStep<Request, MutationResponse> {
        let shard = shard ?? context.route.shard
        self.shard = shard
        // An expired call id is handled once the write is known to be in doubt, or no attempt is in flight.
        if outcome == nil, let error = expiredCallIDError, isInDoubt || !mayHaveExecuted {
            renewCallID(after: error, context)
        }
        if let outcome { return .end(outcome) }
        if context.now >= deadline {
            // The attempts in flight are timing out too, and only their errors tell whether they were ever sent.
            let latestEnd = deadline + attemptMilliseconds
            if mayHaveExecuted, !isInDoubt, context.now < latestEnd { return .wait(until: latestEnd) }
            return .end(.failure(failure(.noAnswer)))
        }
        if expiredCallIDError != nil { return .wait(until: deadline) }
        if request.call.isNone { request.call = calls.begin(shard) }
        if let node = receipts?.nextFollower(), let receipts { return .replicate(node: node, receipts.copy) }

        let (node, path) = primary(context.route)
        guard let lastAttempt = attempts.last(where: { $0.node == node && $0.path == path }) else {
            return startAttempt(node, path, context)
        }
        if lastAttempt.isInFlight {
            let isSilent = context.route.nodes[0].isSilent
            let lateAt: UInt64
            if isSilent {
                lateAt = lastAttempt.sentAt + shortWaitMilliseconds
            } else {
                lateAt = max(lastAttempt.sentAt, longPoll?.end ?? 0) + attemptMilliseconds
            }
            if context.now < lateAt { return .wait(until: lateAt) }
            return wait(until: context.now + attemptMilliseconds, takesDetour: isSilent, context)
        }
        if context.now >= retryAt {
            guard let error = lastAttempt.error else { return startAttempt(node, path, context) }
            if error.isTransient, !mayHaveExecuted, context.now > lastRetryAt { return .wait(until: deadline) }
            // Charge the retry budget only for a retry that adds load. A retry is free after a redirect, an unsent
            // request, or a call id that was too old.
            let isFreeRetry = error.isRedirect || error.isUnsent || error.reason == .tooOld
            if isFreeRetry || context.mayRetry() { return startAttempt(node, path, context) }
            isOutOfBudget = true
            if error.reason == .overloaded, !mayHaveExecuted { return .end(.failure(failure(error))) }
            retryAt = context.now + RetryWait.milliseconds(attempt: backoffCount, context.random)
        }
        return wait(until: retryAt, takesDetour: isPrimaryUnreachable, context)
    }

    mutating func ended(_ number: Int, _ result: Result<MutationResponse, RPCError>, _ context: CallContext) {
        attempts[number].isInFlight = false
        switch result {
        case .success(let response): outcome = .success(response)
        case .failure(let error):
            attempts[number].error = error
            if outcome == nil { handleFailure(attempts[number], error, context) }
        }
    }

    mutating func received(_ receipt: Receipt) -> Bool {
        #if ABLATIONS
            if ablations.contains(.allReceipts) { receipts?.settleForOne() }
        #endif
        guard outcome == nil, let response = receipts?.add(receipt) else { return false }
        outcome = .success(response)
        return true
    }

    func failure(_ error: RPCError) -> CallFailure {
        let unanswered = attempts.filter { $0.isInFlight }.map { CallFailure.Replica(node: $0.node, error: error) }
        var failure = CallFailure.write(failures + unanswered, isInDoubt: mayHaveExecuted, isOutOfBudget: isOutOfBudget)
        if error.code == .cancelled { failure.code = .cancelled }
        return failure
    }

    mutating func close() {
        if !request.call.isNone { calls.end(request.call) }
        request.call = .none
        receipts = nil
    }

    /// Whether any attempt may have taken effect, including the attempts that are still in flight.
    private var mayHaveExecuted: Bool { isInDoubt || attempts.contains { $0.isInFlight } }

    /// A later retry might get no answer in time, which would turn a clear refusal into an unknown outcome.
    private var lastRetryAt: UInt64 { deadline - min(100, (deadline - attempts[0].sentAt) / 10) }

    /// A shorter timeout, for cases in which falling back to another path is cheap.
    private var shortWaitMilliseconds: UInt64 { max(1, attemptMilliseconds / 10) }

    /// Returns the node to treat as the primary. Without a view, each node is tried in turn until one answers or
    /// reports the view.
    private mutating func primary(_ route: Route) -> (String, WriteAttempt.Path) {
        let unknown = WriteAttempt.Path.primary(incarnation: 0)
        guard route.hasView else {
            let nodes = route.members + route.others
            return (nodes[skippedNodeCount % nodes.count], unknown)
        }
        let node = route.nodes[0].name
        let path = WriteAttempt.Path.primary(incarnation: route.primaryIncarnation)
        // Attempts sent to this node before the view was known count as attempts at the current primary.
        for index in attempts.indices where attempts[index].node == node && attempts[index].path == unknown {
            attempts[index].path = path
        }
        return (node, path)
    }

    /// Records a new attempt, and returns the step that sends it.
    private mutating func startAttempt(
        _ node: String,
        _ path: WriteAttempt.Path,
        _ context: CallContext
    ) -> CallStep<Request, MutationResponse> {
        let isForwarded = path == .detour || (isPrimaryUnreachable && !context.route.hasView)
        attempts.append(
            WriteAttempt(
                node: node,
                path: path,
                view: context.route.view,
                isForwarded: isForwarded,
                sentAt: context.now
            )
        )
        request.view = isForwarded ? View.Number.none : context.route.view
        if replicates, longPoll == nil, attempts.count == 1 { receipts = Receipts(for: request, along: context.route) }
        return .ask(node: node, longPoll?.shorten(request, now: context.now) ?? request)
    }

    /// Waits for the primary, or for a newer view.
    /// - Parameter takesDetour: whether the primary is unreachable. If so, the write is meanwhile sent to the other
    ///   members in turn, which forward it.
    private mutating func wait(
        until: UInt64,
        takesDetour: Bool,
        _ context: CallContext
    ) -> CallStep<Request, MutationResponse> {
        let until = min(until, deadline)
        guard takesDetour, context.route.hasView else { return .wait(until: until, looksForView: true) }
        let detours = attempts.filter { $0.path == .detour }
        let idleFollowers = context.route.members.dropFirst().filter { node in
            !attempts.contains { $0.node == node && $0.isInFlight && $0.isForwarded }
        }
        if idleFollowers.isEmpty { return .wait(until: until, looksForView: true) }
        if context.now < detourAt { return .wait(until: min(until, detourAt), looksForView: true) }
        detourAt = context.now + attemptMilliseconds
        return startAttempt(idleFollowers[detours.count % idleFollowers.count], .detour, context)
    }

    /// Ends the write if the error is final, and otherwise schedules the next attempt.
    private mutating func handleFailure(_ attempt: WriteAttempt, _ error: RPCError, _ context: CallContext) {
        failures.removeAll { $0.node == attempt.node }
        failures.append(CallFailure.Replica(node: attempt.node, error: error))
        if error.reason == .stepRefused || error.reason == .shardedDatabase {
            // The refusal is the result of the whole call, so unanswered attempts leave no doubt about the outcome.
            outcome = .failure(.unanswered([CallFailure.Replica(node: attempt.node, error: error)]))
            return
        }
        if error.mayHaveExecuted || error.code == .unknown { isInDoubt = true }
        if error.reason == .tooOld {
            if let shard { calls.adjust(shard, to: error) }
            expiredCallIDError = error
            return
        }
        let isRetryable = error.isTransient || error.mayHaveExecuted || error.isSilence
        guard isRetryable, error.code != .unknown, !error.endsCall else {
            outcome = .failure(failure(error))
            return
        }
        scheduleRetry(of: attempt, after: error, context)
    }

    private mutating func scheduleRetry(of attempt: WriteAttempt, after error: RPCError, _ context: CallContext) {
        // A redirect that brought a newer view needs no backoff.
        let isRerouted = error.isRedirect && context.route.hasView && context.route.view != attempt.view
        var backoffMilliseconds: UInt64 = 0
        if !isRerouted {
            backoffMilliseconds = RetryWait.milliseconds(after: error, attempt: backoffCount, context.random)
            backoffCount += 1
        }
        guard attempt.path != .detour else {
            detourAt = context.now + backoffMilliseconds
            return
        }
        retryAt = context.now + backoffMilliseconds
        let lastTwoAttempts = attempts.filter { $0.node == attempt.node }.suffix(2)
        let isUnansweredTwice = lastTwoAttempts.count { $0.error?.isSilence == true } == 2
        isPrimaryUnreachable = error.isSilence && (error.isUnsent || isUnansweredTwice)
        if isPrimaryUnreachable || error.reason == .notHosted || error.reason == .wrongView { skippedNodeCount += 1 }
    }

    /// Handles a call id that the shard refused as too old. The write restarts with a new id if no attempt can have
    /// been executed, and fails otherwise.
    private mutating func renewCallID(after error: RPCError, _ context: CallContext) {
        expiredCallIDError = nil
        #if ABLATIONS
            let isSafeToRestart = !mayHaveExecuted || ablations.contains(.onlyCopy)
        #else
            let isSafeToRestart = !mayHaveExecuted
        #endif
        guard isSafeToRestart else {
            outcome = .failure(failure(error))
            return
        }
        close()
        let isFirstRenewal = attempts.count { $0.error?.reason == .tooOld } == 1
        retryAt = context.now
        if !isFirstRenewal { retryAt += RetryWait.milliseconds(attempt: backoffCount, context.random) }
        backoffCount += 1
        detourAt = retryAt
    }
}

/// One request of a write. It is declared outside the generic `WritePlan`, so that the compiler can specialize arrays
/// of it.
private struct WriteAttempt {
    enum Path: Equatable {
        /// Directly to the primary. The incarnation changes when the primary restarts, and is 0 while no view is known.
        case primary(incarnation: UInt64)
        /// Through another replica, which forwards the request to the primary.
        case detour
    }

    let node: String
    var path: Path
    let view: UInt64
    /// Whether the node is asked to forward the request: on a detour, or as the next node while no view is known.
    let isForwarded: Bool
    let sentAt: UInt64
    var isInFlight = true
    var error: RPCError?
}
