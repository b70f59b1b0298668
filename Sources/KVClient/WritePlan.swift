internal import KVCore
internal import KVWire

/// Sends a write to the primary of its shard, again and again, until it is answered (S5).
///
/// Every attempt carries the same call id, so the write takes effect once. If the primary does not answer, the client
/// looks for a newer view, and also sends the call through another member. A replicating client first offers a Set to
/// all replicas (S10).
struct WritePlan<Request: MutationRequest>: CallPlan {
    /// The first round of a replicated Set.
    private struct Offer {
        let request: ReplicateSetRequest
        var unasked: ArraySlice<String>
        /// How many replicas have yet to take it.
        var missing: Int
        /// When the call goes on as an ordinary Set.
        var until: UInt64
    }

    let deadline: UInt64
    let hold: Hold?
    #if ABLATIONS
        private var ablations: Set<ClientAblation> = []
    #endif
    private let attemptMilliseconds: UInt64
    private let calls: CallIDs
    private let replicates: Bool
    private var request: Request
    /// The shard whose series has the call's id.
    private var shard: Int?

    private var attempts: [WriteAttempt] = []
    private var offer: Offer?
    /// An attempt ended without a clear answer: the write may have happened.
    private var isInDoubt = false
    /// The shard has refused the call as too old. The attempts under way decide whether a new call may take its place.
    private var tooOld: RPCError?
    /// When the same primary is asked again, and how often that was put off.
    private var retryAt: UInt64 = 0
    private var retries = 0
    /// Without a view: how many nodes were passed over.
    private var turn = 0
    /// The last attempt at the primary did not leave, or was the second in a row without an answer.
    private var isUnreachable = false
    /// When the next detour may begin.
    private var detourAt: UInt64 = 0
    private var isOutOfBudget = false
    private var failures: [CallFailure.Replica] = []
    private var outcome: Result<MutationResponse, CallFailure>?

    /// - Parameters:
    ///   - request: gets its call id from `calls`, unless it has one from there.
    ///   - replicates: offer the request to all replicas first. It must be a Set that ReplicateSet allows.
    ///   - attemptMilliseconds: how long the primary may take before the client looks for another way.
    init(
        _ request: Request,
        calls: CallIDs,
        replicates: Bool,
        deadline: UInt64,
        attemptMilliseconds: UInt64,
        hold: Hold? = nil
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
        if replicates, let step = offerStep(context) { return step }

        let (node, path) = primary(context.route)
        guard let last = attempts.last(where: { $0.node == node && $0.path == path }) else {
            return ask(node, path, context)
        }
        if last.isUnderWay {
            let isSilent = context.route.nodes[0].isSilent
            let lateAt = isSilent ? last.sentAt + shortWait : max(last.sentAt, hold?.end ?? 0) + attemptMilliseconds
            if context.now < lateAt { return .wait(until: lateAt) }
            return wait(until: context.now + attemptMilliseconds, takesDetour: isSilent, context)
        }
        if context.now >= retryAt {
            // Another attempt adds load if the primary may have executed the last one, or is overloaded.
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
        attempts[number].isUnderWay = false
        switch result {
        case .success(let response): outcome = .success(response)
        case .failure(let error):
            attempts[number].error = error
            if outcome == nil { failed(attempts[number], error, context) }
        }
    }

    mutating func offerEnded(_ number: Int, _ result: Result<ReplicateSetResponse, RPCError>) {
        attempts[number].isUnderWay = false
        if case .failure(let error) = result, error.mayHaveExecuted { isInDoubt = true }
        guard case .success(let response) = result, response.isTaken else {
            offer?.until = 0
            return
        }
        // A witness passes its copy on, whatever the primary answers to another one.
        isInDoubt = true
        offer?.missing -= 1
        #if ABLATIONS
            // The primary is asked first.
            if ablations.contains(.allWitness), number == 0 { offer?.missing = 0 }
        #endif
        if offer?.missing == 0 { outcome = .success(MutationResponse()) }
    }

    func failure(_ error: RPCError) -> CallFailure {
        let silent = attempts.filter { $0.isUnderWay }.map { CallFailure.Replica(node: $0.node, error: error) }
        var failure = CallFailure.write(failures + silent, isInDoubt: mayHaveHappened, isOutOfBudget: isOutOfBudget)
        if error.code == .cancelled { failure.code = .cancelled }
        return failure
    }

    mutating func close() {
        if !request.call.isNone { calls.end(request.call) }
        request.call = .none
    }

    private var mayHaveHappened: Bool { isInDoubt || attempts.contains { $0.isUnderWay } }

    /// How long to wait for a node where another way costs little.
    private var shortWait: UInt64 { max(1, attemptMilliseconds / 10) }

    /// Without a view each node in turn counts as the primary, until one answers or tells the view.
    private mutating func primary(_ route: Route) -> (String, WriteAttempt.Path) {
        let unknown = WriteAttempt.Path.primary(incarnation: 0)
        guard route.hasView else {
            let nodes = route.members + route.others
            return (nodes[turn % nodes.count], unknown)
        }
        let (node, path) = (route.nodes[0].name, WriteAttempt.Path.primary(incarnation: route.primaryIncarnation))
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
        attempts.append(WriteAttempt(node: node, path: path, view: context.route.view, sentAt: context.now))
        let isForwarded = path == .detour || isUnreachable && !context.route.hasView
        request.view = isForwarded ? View.Number.none : context.route.view
        return .ask(node: node, hold?.shorten(request, now: context.now) ?? request)
    }

    /// Waits for the primary, or for a newer view.
    /// - Parameter takesDetour: the primary cannot be reached, so the other members get the call in turn.
    private mutating func wait(
        until: UInt64,
        takesDetour: Bool,
        _ context: CallContext
    ) -> CallStep<Request, MutationResponse> {
        let until = min(until, deadline)
        guard takesDetour, context.route.hasView else { return .wait(until: until, looksForView: true) }
        let detours = attempts.filter { $0.path == .detour }
        let idle = context.route.members.dropFirst().filter { node in
            !detours.contains { $0.node == node && $0.isUnderWay }
        }
        if idle.isEmpty { return .wait(until: until, looksForView: true) }
        if context.now < detourAt { return .wait(until: min(until, detourAt), looksForView: true) }
        detourAt = context.now + attemptMilliseconds
        return ask(idle[detours.count % idle.count], .detour, context)
    }

    /// - Returns: nil = the call goes on as an ordinary Set.
    private mutating func offerStep(_ context: CallContext) -> CallStep<Request, MutationResponse>? {
        let route = context.route
        if attempts.isEmpty, route.hasView, route.isConfirmed, route.nodes.count + route.joining.count > 1,
            var set = request as? SetRequest
        {
            set.view = route.view
            let nodes = route.members + route.joining
            let until = min(deadline, context.now + shortWait)
            offer = Offer(request: ReplicateSetRequest(set), unasked: nodes[...], missing: nodes.count, until: until)
        }
        guard let offer, context.now < offer.until else { return nil }
        guard let node = self.offer?.unasked.popFirst() else { return .wait(until: offer.until) }
        attempts.append(WriteAttempt(node: node, path: .offer, view: offer.request.set.view, sentAt: context.now))
        return .offer(node: node, offer.request)
    }

    private mutating func failed(_ attempt: WriteAttempt, _ error: RPCError, _ context: CallContext) {
        failures.removeAll { $0.node == attempt.node }
        failures.append(CallFailure.Replica(node: attempt.node, error: error))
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
        // A newer view: nothing to wait for.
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

    /// The shard will never execute this call. If the refused attempt was its only copy, a new call takes its place.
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

/// One request of a write. It is outside the generic type, so that code for its arrays is specialized.
private struct WriteAttempt {
    enum Path: Equatable {
        /// The incarnation is 0 while no view is known.
        case primary(incarnation: UInt64)
        /// Through another member, which forwards it.
        case detour
        /// A ReplicateSet.
        case offer
    }

    let node: String
    var path: Path
    let view: UInt64
    let sentAt: UInt64
    var isUnderWay = true
    var error: RPCError?
}
