internal import KVCore
internal import KVWire

/// The state machine of a write, which retries at the shard's primary until it gets an answer (rule S5 in
/// docs/replication.md).
///
/// Every attempt carries the same call id, so the write takes effect once. If the primary does not answer, the client
/// looks for a newer view (list of the shard's replicas), and also takes a detour: it sends the call to another
/// replica, which forwards it. A replicating client also sends its first attempt to the other members (S10).
struct WritePlan<Request: MutationRequest>: CallPlan {
    let deadline: UInt64
    let hold: LongPollBudget?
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
    private var tooOld: RPCError?
    /// When to retry at the same primary. `retries` counts the backoffs so far.
    private var retryAt: UInt64 = 0
    private var retries = 0
    /// The number of nodes that were tried and skipped as the primary while no view is known.
    private var turn = 0
    /// Whether the last attempt at the primary could not be sent, or was the second in a row without an answer.
    private var isUnreachable = false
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
        hold: LongPollBudget? = nil
    ) {
        self.hold = hold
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
        if outcome == nil, let error = tooOld, isInDoubt || !mayHaveHappened { renew(after: error, context) }
        if let outcome { return .end(outcome) }
        if context.now >= deadline { return .end(.failure(failure(.noAnswer))) }
        if tooOld != nil { return .wait(until: deadline) }
        if request.call.isNone { request.call = calls.begin(shard) }
        if let node = receipts?.nextFollower(), let receipts { return .replicate(node: node, receipts.copy) }

        let (node, path) = primary(context.route)
        guard let last = attempts.last(where: { $0.node == node && $0.path == path }) else {
            return ask(node, path, context)
        }
        if last.isInFlight {
            let isSilent = context.route.nodes[0].isSilent
            let lateAt = isSilent ? last.sentAt + shortWait : max(last.sentAt, hold?.end ?? 0) + attemptMilliseconds
            if context.now < lateAt { return .wait(until: lateAt) }
            return wait(until: context.now + attemptMilliseconds, takesDetour: isSilent, context)
        }
        if context.now >= retryAt {
            // Charge the retry budget only for a retry that adds load. A retry is free after a redirect, an unsent
            // request, or a call id that was too old.
            guard let error = last.error, !error.isRedirect, !error.isUnsent, error.reason != .tooOld,
                !context.mayRetry()
            else { return ask(node, path, context) }
            isOutOfBudget = true
            if error.reason == .overloaded, !mayHaveHappened { return .end(.failure(failure(error))) }
            retryAt = context.now + RetryWait.milliseconds(attempt: retries, context.random)
        }
        return wait(until: retryAt, takesDetour: isUnreachable, context)
    }

    mutating func ended(_ number: Int, _ result: Result<MutationResponse, RPCError>, _ context: CallContext) {
        attempts[number].isInFlight = false
        switch result {
        case .success(let response): outcome = .success(response)
        case .failure(let error):
            attempts[number].error = error
            if outcome == nil { failed(attempts[number], error, context) }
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
        let silent = attempts.filter { $0.isInFlight }.map { CallFailure.Replica(node: $0.node, error: error) }
        var failure = CallFailure.write(failures + silent, isInDoubt: mayHaveHappened, isOutOfBudget: isOutOfBudget)
        if error.code == .cancelled { failure.code = .cancelled }
        return failure
    }

    mutating func close() {
        if !request.call.isNone { calls.end(request.call) }
        request.call = .none
        receipts = nil
    }

    private var mayHaveHappened: Bool { isInDoubt || attempts.contains { $0.isInFlight } }

    /// A shorter timeout, for cases in which falling back to another path is cheap.
    private var shortWait: UInt64 { max(1, attemptMilliseconds / 10) }

    /// Returns the node to treat as the primary. Without a view, each node is tried in turn until one answers or
    /// reports the view.
    private mutating func primary(_ route: Route) -> (String, WriteAttempt.Path) {
        let unknown = WriteAttempt.Path.primary(incarnation: 0)
        guard route.hasView else {
            let nodes = route.members + route.others
            return (nodes[turn % nodes.count], unknown)
        }
        let node = route.nodes[0].name
        let path = WriteAttempt.Path.primary(incarnation: route.primaryIncarnation)
        for index in attempts.indices where attempts[index].node == node && attempts[index].path == unknown {
            attempts[index].path = path
        }
        return (node, path)
    }

    private mutating func ask(
        _ node: String,
        _ path: WriteAttempt.Path,
        _ context: CallContext
    ) -> CallStep<Request, MutationResponse> {
        let isForwarded = path == .detour || isUnreachable && !context.route.hasView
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
        if replicates, hold == nil, attempts.count == 1 { receipts = Receipts(for: request, along: context.route) }
        return .ask(node: node, hold?.shorten(request, now: context.now) ?? request)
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
        let idle = context.route.members.dropFirst().filter { node in
            !attempts.contains { $0.node == node && $0.isInFlight && $0.isForwarded }
        }
        if idle.isEmpty { return .wait(until: until, looksForView: true) }
        if context.now < detourAt { return .wait(until: min(until, detourAt), looksForView: true) }
        detourAt = context.now + attemptMilliseconds
        return ask(idle[detours.count % idle.count], .detour, context)
    }

    private mutating func failed(_ attempt: WriteAttempt, _ error: RPCError, _ context: CallContext) {
        failures.removeAll { $0.node == attempt.node }
        failures.append(CallFailure.Replica(node: attempt.node, error: error))
        if error.reason == .stepRefused {
            // This is the call's result, so it also holds for the attempts without an answer.
            outcome = .failure(.unanswered([CallFailure.Replica(node: attempt.node, error: error)]))
            return
        }
        if error.mayHaveExecuted || error.code == .unknown { isInDoubt = true }
        if error.reason == .tooOld {
            if let shard { calls.adjust(shard, to: error) }
            tooOld = error
            return
        }
        guard error.isTransient || error.mayHaveExecuted || error.code == .unavailable, error.code != .unknown,
            !error.endsCall
        else {
            outcome = .failure(failure(error))
            return
        }
        // A redirect that brought a newer view needs no backoff.
        let isRerouted = error.isRedirect && context.route.hasView && context.route.view != attempt.view
        let wait = isRerouted ? 0 : RetryWait.milliseconds(after: error, attempt: retries, context.random)
        if !isRerouted { retries += 1 }
        guard attempt.path != .detour else {
            detourAt = context.now + wait
            return
        }
        retryAt = context.now + wait
        let silences = attempts.filter { $0.node == attempt.node }.suffix(2).count { $0.error?.isSilence == true }
        isUnreachable = error.isSilence && (error.isUnsent || silences == 2)
        if isUnreachable || error.reason == .notHosted || error.reason == .wrongView { turn += 1 }
    }

    /// Handles a call id that the shard refused as too old. The write restarts with a new id if no attempt can have
    /// been executed, and fails otherwise.
    private mutating func renew(after error: RPCError, _ context: CallContext) {
        tooOld = nil
        #if ABLATIONS
            let isOnlyCopy = !mayHaveHappened || ablations.contains(.onlyCopy)
        #else
            let isOnlyCopy = !mayHaveHappened
        #endif
        guard isOnlyCopy else {
            outcome = .failure(failure(error))
            return
        }
        close()
        let isFirst = attempts.count { $0.error?.reason == .tooOld } == 1
        retryAt = context.now + (isFirst ? 0 : RetryWait.milliseconds(attempt: retries, context.random))
        retries += 1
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
