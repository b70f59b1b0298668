package import KVWire

/// The state machine of a read, which asks one node after another until one answers.
///
/// When a node has used its share of the timeout, the next node is asked as well, and the first response wins. The
/// earlier request stays open, because its node may just be waiting for a failover. A hedged read asks the second node
/// sooner. A node that returns a transient error is retried later. If no known replica is reachable, the cluster's
/// other nodes are asked, and report the shard's newest view (its current replicas).
///
/// All times are in milliseconds, on the clock of `CallContext.now`.
package struct ReadPlan<Request: RequestMessage>: CallPlan {
    package let deadline: UInt64
    package let longPoll: LongPollBudget?
    private let request: Request
    private let attemptMilliseconds: UInt64
    private let hedgeMilliseconds: UInt64?
    private let order: @Sendable (Route) -> [String]
    private let fault: @Sendable (Request.Response) -> RPCError?

    private var route: Route?
    private var candidates: [ReadCandidate] = []
    /// Whether the nodes that are not replicas of the shard have been added to `candidates`.
    private var hasAddedOtherNodes = false
    /// The node to which each request was sent, indexed by the request's number.
    private var askedNodes: [String] = []
    /// When the last request was sent.
    private var lastSentAt: UInt64 = 0
    /// When to ask an additional node if the outstanding requests are still unanswered.
    private var nextRequestAt: UInt64 = 0
    /// Whether the next request is a retry, and so counts against the retry budget.
    private var isRetry = false
    private var failures: [CallFailure.Replica] = []
    private var outcome: Result<Request.Response, CallFailure>?

    /// - Parameters:
    ///   - attemptMilliseconds: the longest wait for one node before the next one is asked.
    ///   - hedgeMilliseconds: the longest wait for the first node, or nil if the read is not hedged.
    ///   - order: returns a route's nodes in the order in which to ask them.
    ///   - fault: validates a response. If it returns an error, another node is asked.
    package init(
        _ request: Request,
        deadline: UInt64,
        attemptMilliseconds: UInt64,
        hedgeMilliseconds: UInt64? = nil,
        longPoll: LongPollBudget? = nil,
        order: @escaping @Sendable (Route) -> [String] = { $0.members },
        fault: @escaping @Sendable (Request.Response) -> RPCError? = { _ in nil }
    ) {
        self.request = request
        self.deadline = deadline
        self.attemptMilliseconds = attemptMilliseconds
        self.hedgeMilliseconds = hedgeMilliseconds
        self.longPoll = longPoll
        self.order = order
        self.fault = fault
    }

    /// How long to wait for a node before asking the next: an equal share of the remaining time, but at most
    /// `attemptMilliseconds`.
    static func lateAfter(left milliseconds: UInt64, nodes: Int, attemptMilliseconds: UInt64) -> UInt64 {
        max(1, min(attemptMilliseconds, milliseconds / UInt64(max(1, nodes))))
    }

    package mutating func next(_ context: CallContext) -> CallStep<Request, Request.Response> {
        if let outcome { return .end(outcome) }
        if context.now >= deadline { return .end(.failure(failure(.noAnswer))) }
        updateCandidates(context.route)
        let isWaiting = candidates.contains { $0.isInFlight }
        if isWaiting, context.now < nextRequestAt { return .wait(until: nextRequestAt) }
        guard let index = nextCandidate(at: context.now) else {
            let idleCandidates = candidates.filter { !$0.isInFlight }
            let nextRetryAt = idleCandidates.compactMap { $0.askAt }.min()
            if let nextRetryAt, nextRetryAt < deadline { return .wait(until: nextRetryAt) }
            if isWaiting { return .wait(until: nil) }
            if addOtherNodes() { return next(context) }
            return .end(.failure(failure(.noAnswer)))
        }
        // Hedges and retries add load, so they are charged to the retry budget.
        if isWaiting || isRetry, !replacesSilentNodes(candidates[index].node, context.route) {
            if !isWaiting, !context.mayRetry() { return .end(.failure(.unanswered(failures, isOutOfBudget: true))) }
            if isWaiting, !context.mayHedge() {
                // Check again later: if another read finds the node unresponsive, the hedge needs no budget.
                let waitedMilliseconds = context.now - min(context.now, lastSentAt)
                nextRequestAt = context.now + min(attemptMilliseconds, max(1, waitedMilliseconds))
                return .wait(until: nextRequestAt)
            }
        }
        return ask(index, isOnlyRequest: !isWaiting, now: context.now)
    }

    package mutating func ended(
        _ number: Int,
        _ result: Result<Request.Response, RPCError>,
        _ context: CallContext
    ) {
        switch result {
        case .failure(let error):
            handleFailure(of: askedNodes[number], error, context)
        case .success(let response):
            if let error = fault(response) {
                handleFailure(of: askedNodes[number], error, context)
            } else {
                outcome = .success(response)
            }
        }
    }

    /// Records a node's error, and decides whether and when to ask the node again.
    private mutating func handleFailure(of node: String, _ error: RPCError, _ context: CallContext) {
        // The call's own deadline may have cut the attempt short. The node's earlier transient error is then
        // kept, because it shows the real cause.
        let isCutShort = error.code == .deadlineExceeded && context.now + 1 >= deadline
        failures.removeAll { $0.node == node && !(isCutShort && $0.error.isTransient) }
        failures.append(CallFailure.Replica(node: node, error: error))
        if error.endsCall { outcome = .failure(.unanswered(failures)) }
        isRetry = !error.isRedirect && !error.isUnsent
        nextRequestAt = context.now
        guard let index = candidates.firstIndex(where: { $0.node == node }) else { return }
        candidates[index].isInFlight = false
        let isRetryable = error.isTransient || error.code == .deadlineExceeded || error.mayHaveExecuted
        let failureCount = candidates[index].failureCount
        let backoffMilliseconds = RetryWait.milliseconds(after: error, attempt: failureCount, context.random)
        candidates[index].askAt = isRetryable ? context.now + backoffMilliseconds : nil
        candidates[index].failureCount += 1
        // A node whose handshake times out is retried repeatedly, which must not delay asking the other nodes.
        let isLateHandshake = error.code == .deadlineExceeded && !error.mayHaveExecuted && !isCutShort
        if isLateHandshake {
            isRetry = false
            if candidates.allSatisfy({ $0.failureCount > 0 }) { _ = addOtherNodes() }
        }
    }

    package func failure(_ error: RPCError) -> CallFailure {
        let unanswered = candidates.filter { $0.isInFlight }.map { CallFailure.Replica(node: $0.node, error: error) }
        var failure = CallFailure.unanswered(failures + unanswered)
        if error.code == .cancelled { failure.code = .cancelled }
        return failure
    }

    /// Whether `node` is the first responsive replica that this read asks. Such a request adds no load to the healthy
    /// replicas, so it is exempt from the retry budget.
    private func replacesSilentNodes(_ node: String, _ route: Route) -> Bool {
        let responsiveNodes = route.nodes.filter { !$0.isSilent && !$0.isOvertaken }.map(\.name)
        return responsiveNodes.contains(node) && !askedNodes.contains(where: responsiveNodes.contains)
    }

    /// Records a request to the candidate at `index`, and returns the step that sends it.
    /// - Parameter isOnlyRequest: whether no other request is in flight, so that this one may be hedged.
    private mutating func ask(_ index: Int, isOnlyRequest: Bool, now: UInt64) -> CallStep<Request, Request.Response> {
        let untriedCount = candidates.count { !$0.isInFlight && $0.askAt == 0 }
        var waitMilliseconds = Self.lateAfter(
            left: deadline - now,
            nodes: untriedCount,
            attemptMilliseconds: attemptMilliseconds
        )
        if isOnlyRequest, let hedgeMilliseconds { waitMilliseconds = min(waitMilliseconds, hedgeMilliseconds) }
        nextRequestAt = max(now, longPoll?.end ?? 0) + waitMilliseconds
        lastSentAt = now
        candidates[index].isInFlight = true
        askedNodes.append(candidates[index].node)
        return .ask(node: candidates[index].node, longPoll?.shorten(request, now: now) ?? request)
    }

    /// Returns the index of the candidate to ask now, if any. Nodes that have not been asked yet come first.
    private func nextCandidate(at now: UInt64) -> Int? {
        candidates.indices
            .filter { !candidates[$0].isInFlight && (candidates[$0].askAt ?? .max) <= now }
            .min { candidates[$0].askAt! < candidates[$1].askAt! }
    }

    /// Updates the candidates if the shard's route has changed.
    private mutating func updateCandidates(_ route: Route) {
        guard route !== self.route else { return }
        self.route = route
        hasAddedOtherNodes = false
        let members = order(route)
        candidates.removeAll { !$0.isInFlight && !members.contains($0.node) }
        addCandidates(members)
    }

    /// Adds the cluster's other nodes as candidates if no replica is reachable. Returns whether it did.
    private mutating func addOtherNodes() -> Bool {
        // Ignore errors from nodes that a route change has removed: they say nothing about the current replicas.
        let hasAnswer = failures.contains { failure in
            !failure.error.isSilence && candidates.contains { $0.node == failure.node }
        }
        guard !hasAddedOtherNodes, !hasAnswer, let others = route?.others, !others.isEmpty else { return false }
        hasAddedOtherNodes = true
        addCandidates(others)
        return true
    }

    private mutating func addCandidates(_ nodes: [String]) {
        for node in nodes where !candidates.contains(where: { $0.node == node }) {
            candidates.append(ReadCandidate(node: node))
        }
    }
}

/// A node that a read may ask. It is declared outside the generic `ReadPlan`, so that the compiler can specialize
/// arrays of it.
private struct ReadCandidate {
    let node: String
    var isInFlight = false
    var failureCount = 0
    /// The earliest time at which to ask the node, or nil if it must not be asked again.
    var askAt: UInt64? = 0
}
