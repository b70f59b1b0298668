internal import KVWire
internal import Synchronization

/// A call in progress. It executes the steps of its `CallPlan`, and reports each request's result to the plan.
///
/// The call needs no task. It advances in the callbacks of requests and timers, so a simulated network and clock can
/// run it on one thread.
final class RunningCall<Plan: CallPlan, Sender: ClusterSender, Time: ClientTime>: Sendable {
    typealias Outcome = Result<Plan.Output, CallFailure>
    typealias Answer = Result<Plan.Request.Response, RPCError>

    /// The plan's first request, if the caller has sent it already.
    struct Opening: Sendable {
        let request: SentRequest
        let route: Route
        /// Registers the request's completion handler, and returns a closure that cancels the request.
        let follow: @Sendable (@escaping @Sendable (Answer) -> Void) -> @Sendable () -> Void
    }

    private enum Phase {
        case ready
        case running(@Sendable (Outcome) -> Void)
        case ended
    }

    private struct State {
        var phase = Phase.ready
        var plan: Plan
        var route: Route?
        var opening: Opening?
        var attempts: [CallAttempt] = []
        /// When the earliest pending timer fires, in milliseconds.
        var timerAt = UInt64.max
        var isLookingForView = false
        /// Whether `cancel` was called. While `opening` has not been handed to the plan, `cancel` only sets this flag,
        /// and `start` ends the call.
        var isCancelled = false
        /// Closures that cancel the call's timers and background lookups when it ends.
        var cleanUps: [@Sendable () -> Void] = []
    }

    private let client: ClusterClient<Sender, Time>
    /// Returns the newest route, or nil if there is no shard map yet.
    private let newestRoute: @Sendable () throws(CallFailure) -> Route?
    private let state: Mutex<State>

    init(
        _ plan: Plan,
        client: ClusterClient<Sender, Time>,
        opening: Opening? = nil,
        route: @escaping @Sendable () throws(CallFailure) -> Route?
    ) {
        self.client = client
        newestRoute = route
        state = Mutex(State(plan: plan, opening: opening))
    }

    /// Starts the call, and must be called only once. `completion` is called once, on any thread, perhaps before this
    /// returns.
    func start(_ completion: @escaping @Sendable (Outcome) -> Void) {
        let goes = state.withLock { state in
            state.phase = .running(completion)
            // Even in a cancelled call the plan must learn of a request that was sent: a write may have taken effect.
            return !state.isCancelled || state.opening != nil
        }
        if goes { advance() }
        if state.withLock({ $0.isCancelled }) { cancel() }
    }

    /// Ends the call with CANCELLED.
    func cancel() {
        let hasNoOp = state.withLock { state in
            state.isCancelled = true
            return state.opening != nil
        }
        if !hasNoOp { end { .failure($0.failure(.cancelled)) } }
    }

    /// Executes the plan's steps until the plan waits or ends.
    private func advance() {
        while true {
            do throws(CallFailure) {
                let newest = try newestRoute()
                state.withLock { state in state.route = state.opening?.route ?? newest ?? state.route }
            } catch {
                // Keep the previous route if there is one, because the shard map is only a hint.
                if state.withLock({ $0.route == nil }) { return end { _ in .failure(error) } }
            }
            let now = client.time.monotonicMicroseconds
            // This uses a closure because a key path into a generic type is instantiated on every call.
            let inFlight = state.withLock { $0.attempts.compactMap { $0.isInFlight ? $0.request : nil } }
            for request in inFlight { client.checkSilence(request, now: now) }
            guard let (step, number) = next(now: now) else { return waitForMap(now: now / 1000) }
            switch step {
            case .ask(_, let request):
                if !inFlight.isEmpty, Plan.Request.method == .get { client.observer?.hedged() }
                let opening = state.withLock { $0.opening.take() }
                send(request, number, following: opening?.follow, now: now / 1000) { answer in
                    self.ended(number, answer)
                }
            case .replicate(let node, let copy): replicate(copy, to: node, now: now)
            case .wait(let time, let looksForView):
                if let time { wake(at: time, now: now / 1000) }
                // Run the plan again if polling has just started, because a newer view may have arrived before it did.
                if looksForView, lookForView() { continue }
                return
            case .end(let outcome): return end { _ in outcome }
            }
        }
    }

    /// Asks the plan for its next step, and records the request if the step sends one.
    /// - Returns: the step and its request's number, or nil if there is no route yet or the call has ended.
    private func next(now: UInt64) -> (CallStep<Plan.Request, Plan.Output>, number: Int)? {
        state.withLock { state in
            guard case .running = state.phase, let route = state.route else { return nil }
            let now = state.opening?.request.at ?? now
            let step = state.plan.next(client.context(route, now: now / 1000))
            switch step {
            case .ask(let name, _):
                let node = client.nodes.state(of: name)
                let request = SentRequest(Plan.Request.method, to: node, at: now, isHeld: state.plan.longPoll != nil)
                state.attempts.append(CallAttempt(request: state.opening?.request ?? request))
            case .replicate, .wait, .end: break
            }
            return (step, state.attempts.count - 1)
        }
    }

    /// Sends a request of the plan, and keeps the closure that cancels it.
    /// - Parameter follow: if the request was already sent, the closure that attaches `completion` to it.
    private func send<Request: RequestMessage>(
        _ request: Request,
        _ number: Int,
        following follow: KVWire.Attempt<Request.Response>.Late?,
        now: UInt64,
        _ completion: @escaping @Sendable (Result<Request.Response, RPCError>) -> Void
    ) {
        let (sent, deadline, route) = state.withLock { ($0.attempts[number].request, $0.plan.deadline, $0.route) }
        let cancel: @Sendable () -> Void
        if let follow {
            cancel = follow(completion)
        } else {
            client.began(sent)
            let timeout = UInt32(clamping: max(1, deadline - min(deadline, now)))
            if sent.isHeld, let shard = route?.shard {
                cancel = client.startLongPoll(
                    request,
                    to: sent.node,
                    shard: shard,
                    timeoutMilliseconds: timeout,
                    completion
                )
            } else {
                cancel = client.sender.start(request, to: sent.node.name, timeoutMilliseconds: timeout, completion)
            }
        }
        let isLeft = state.withLock { state in
            guard state.attempts[number].isInFlight else { return false }
            if case .ended = state.phase { return true }
            state.attempts[number].cancel = cancel
            return false
        }
        if isLeft { cancel() }
    }

    /// Sends a copy of the write to a follower. The follower holds it until the write arrives from the primary, so its
    /// latency says nothing about that follower. It is never cancelled, because a follower holds it only briefly.
    private func replicate(_ copy: ReplicateRequest, to node: String, now: UInt64) {
        let sent = SentRequest(.replicate, to: client.nodes.state(of: node), at: now, isHeld: true)
        let (deadline, view) = state.withLock { ($0.plan.deadline, $0.route?.view ?? 0) }
        let shard = copy.shard
        let timeout = UInt32(clamping: max(1, deadline - min(deadline, now / 1000)))
        client.began(sent)
        _ = client.sender.start(copy, to: node, timeoutMilliseconds: timeout) { [self] answer in
            record(answer, to: sent)
            guard case .success(let receipt) = answer else { return }
            // The primary accepts a write with any view, so its answer would not reveal the newer one.
            if receipt.view > view { client.refreshView(of: shard, from: node) }
            let isDecided = state.withLock { state in
                guard case .running = state.phase, state.plan.received(receipt) else { return false }
                // The primary's answer is about to arrive, so cancelling that request would only cost a message.
                state.attempts[0].cancel = nil
                return true
            }
            guard isDecided else { return }
            client.countEndOnReceipts()
            advance()
        }
    }

    /// Updates the health and the statistics of the node that got `request`.
    private func record<Response>(_ answer: Result<Response, RPCError>, to request: SentRequest) {
        switch answer {
        case .success:
            request.node.heard()
            client.answered(request)
        case .failure(let error):
            if !error.isSilence, error.code != .cancelled { request.node.heard() }
            client.failed(request, error)
        }
    }

    private func ended(_ number: Int, _ answer: Answer) {
        let request = state.withLock { state in
            state.attempts[number].isInFlight = false
            state.attempts[number].cancel = nil
            return state.attempts[number].request
        }
        record(answer, to: request)
        let route = try? newestRoute()
        let now = client.time.monotonicMilliseconds
        let (isRunning, earlier) = state.withLock { state -> (Bool, [SentRequest]) in
            guard case .running = state.phase, let route = route ?? state.route else { return (false, []) }
            state.plan.ended(number, answer, client.context(route, now: now))
            return (true, state.attempts[..<number].compactMap { $0.isInFlight ? $0.request : nil })
        }
        if !earlier.isEmpty, request.method == .get, case .success = answer { client.overtook(earlier) }
        if isRunning { advance() }
    }

    // MARK: Waits

    private func wake(at time: UInt64, now: UInt64) {
        let isNew = state.withLock { state in
            guard time < state.timerAt else { return false }
            state.timerAt = time
            return true
        }
        guard isNew else { return }
        let cancel = client.time.after(milliseconds: time - min(time, now)) {
            self.state.withLock { state in if state.timerAt == time { state.timerAt = .max } }
            self.advance()
        }
        atEnd(cancel)
    }

    private func waitForMap(now: UInt64) {
        let deadline = state.withLock { state -> UInt64? in
            if case .running = state.phase { state.plan.deadline } else { nil }
        }
        guard let deadline else { return }
        if now >= deadline {
            let servers = client.mapFetch.seeds.sorted().joined(separator: ", ")
            let message = "there is no shard map: no answer in time from \(servers)"
            return end { _ in .failure(CallFailure(.deadlineExceeded, message)) }
        }
        wake(at: deadline, now: now)
        let cancel = client.awaitMap { failure in
            if let failure { self.end { _ in .failure(failure) } } else { self.advance() }
        }
        atEnd(cancel)
    }

    /// Starts polling for a newer view of the shard (its current replicas).
    /// - Returns: false if the call is already polling.
    private func lookForView() -> Bool {
        let (isNew, shard) = state.withLock { state in
            defer { state.isLookingForView = true }
            return (!state.isLookingForView, state.route?.shard ?? 0)
        }
        if isNew { atEnd(client.lookForView(of: shard) { self.advance() }) }
        return isNew
    }

    // MARK: Completion

    private func atEnd(_ cleanUp: @escaping @Sendable () -> Void) {
        let hasEnded = state.withLock { state in
            if case .ended = state.phase { return true }
            state.cleanUps.append(cleanUp)
            return false
        }
        if hasEnded { cleanUp() }
    }

    private func end(_ outcome: (Plan) -> Outcome) {
        let ended = state.withLock { state -> (tell: @Sendable (Outcome) -> Void, Outcome, [@Sendable () -> Void])? in
            guard case .running(let tell) = state.phase else { return nil }
            defer {
                state.phase = .ended
                state.cleanUps = []
                state.plan.close()
            }
            return (tell, outcome(state.plan), state.cleanUps + state.attempts.compactMap { $0.cancel })
        }
        guard let ended else { return }
        for cleanUp in ended.2 { cleanUp() }
        ended.tell(ended.1)
    }
}

/// One request of a call. It is declared outside the generic `RunningCall`, so that the compiler can specialize arrays
/// of it.
private struct CallAttempt {
    let request: SentRequest
    var isInFlight = true
    var cancel: (@Sendable () -> Void)?
}
