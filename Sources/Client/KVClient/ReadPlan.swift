package import KVWire

/// The state machine of a read, which asks one node after another until one answers.
///
/// When a node has used its share of the timeout, the next node is asked as well, and the first response wins. The
/// earlier request stays open, because its node may just be waiting for a failover. A hedged read asks the second node
/// sooner. A node that returns a transient error is retried later. If no known replica is reachable, the cluster's
/// other nodes are asked, and report the shard's newest view (its current replicas).
package struct ReadPlan<Request: RequestMessage>: CallPlan {
    package let deadline: UInt64
    package let hold: LongPollBudget?
    private let request: Request
    private let attemptMilliseconds: UInt64
    private let hedgeMilliseconds: UInt64?
    private let order: @Sendable (Route) -> [String]
    private let fault: @Sendable (Request.Response) -> RPCError?

    private var route: Route?
    private var candidates: [ReadCandidate] = []
    private var hasOthers = false
    /// The node to which each request was sent, indexed by the request's number.
    private var asked: [String] = []
    /// When the last request was sent.
    private var askedAt: UInt64 = 0
    /// When to ask an additional node if the outstanding requests are still unanswered.
    private var moreAt: UInt64 = 0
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
        hold: LongPollBudget? = nil,
        order: @escaping @Sendable (Route) -> [String] = { $0.members },
        fault: @escaping @Sendable (Request.Response) -> RPCError? = { _ in nil }
    ) {
        self.request = request
        self.deadline = deadline
        self.attemptMilliseconds = attemptMilliseconds
        self.hedgeMilliseconds = hedgeMilliseconds
        self.hold = hold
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
        follow(context.route)
        let isWaiting = candidates.contains { $0.isInFlight }
        if isWaiting, context.now < moreAt { return .wait(until: moreAt) }
        guard let index = due(at: context.now) else {
            if let soonest = candidates.filter({ !$0.isInFlight }).compactMap({ $0.askAt }).min(), soonest < deadline {
                return .wait(until: soonest)
            }
            if isWaiting { return .wait(until: nil) }
            return addOthers() ? next(context) : .end(.failure(failure(.noAnswer)))
        }
        if isWaiting || isRetry, !replacesSilentNodes(candidates[index].node, context.route) {
            if !isWaiting, !context.mayRetry() { return .end(.failure(.unanswered(failures, isOutOfBudget: true))) }
            if isWaiting, !context.mayHedge() {
                // Another read may find the node silent meanwhile, which makes the hedge free.
                moreAt = context.now + min(attemptMilliseconds, max(1, context.now - min(context.now, askedAt)))
                return .wait(until: moreAt)
            }
        }
        return ask(index, isAlone: !isWaiting, now: context.now)
    }

    package mutating func ended(
        _ number: Int,
        _ result: Result<Request.Response, RPCError>,
        _ context: CallContext
    ) {
        let error: RPCError
        switch result {
        case .failure(let failure): error = failure
        case .success(let response):
            guard let fault = fault(response) else {
                outcome = .success(response)
                return
            }
            error = fault
        }
        let node = asked[number]
        // The call's own deadline may have cut the attempt short. The node's earlier answer then tells the real cause.
        let isCutShort = error.code == .deadlineExceeded && context.now + 1 >= deadline
        failures.removeAll { $0.node == node && !(isCutShort && $0.error.isTransient) }
        failures.append(CallFailure.Replica(node: node, error: error))
        if error.endsCall { outcome = .failure(.unanswered(failures)) }
        isRetry = !error.isRedirect && !error.isUnsent
        moreAt = context.now
        guard let index = candidates.firstIndex(where: { $0.node == node }) else { return }
        candidates[index].isInFlight = false
        let isWorthwhile = error.isTransient || error.code == .deadlineExceeded || error.mayHaveExecuted
        let wait = RetryWait.milliseconds(after: error, attempt: candidates[index].failures, context.random)
        candidates[index].askAt = isWorthwhile ? context.now + wait : nil
        candidates[index].failures += 1
        // A node whose handshake is late is asked again and again, which must not keep the other nodes waiting.
        let isLateHandshake = error.code == .deadlineExceeded && !error.mayHaveExecuted && !isCutShort
        if isLateHandshake {
            isRetry = false
            if candidates.allSatisfy({ $0.failures > 0 }) { _ = addOthers() }
        }
    }

    package func failure(_ error: RPCError) -> CallFailure {
        let silent = candidates.filter { $0.isInFlight }.map { CallFailure.Replica(node: $0.node, error: error) }
        var failure = CallFailure.unanswered(failures + silent)
        if error.code == .cancelled { failure.code = .cancelled }
        return failure
    }

    /// Whether `next` is the first responsive replica that this read asks. Such a request adds no load to the healthy
    /// replicas, so it is exempt from the retry budget.
    private func replacesSilentNodes(_ next: String, _ route: Route) -> Bool {
        let well = route.nodes.filter { !$0.isSilent && !$0.isOvertaken }.map(\.name)
        return well.contains(next) && !asked.contains(where: well.contains)
    }

    /// - Parameter isAlone: whether no other request is in flight, so that this one may be hedged.
    private mutating func ask(_ index: Int, isAlone: Bool, now: UInt64) -> CallStep<Request, Request.Response> {
        let left = candidates.count { !$0.isInFlight && $0.askAt == 0 }
        let lateAfter = Self.lateAfter(left: deadline - now, nodes: left, attemptMilliseconds: attemptMilliseconds)
        moreAt = max(now, hold?.end ?? 0) + (isAlone ? min(lateAfter, hedgeMilliseconds ?? lateAfter) : lateAfter)
        askedAt = now
        candidates[index].isInFlight = true
        asked.append(candidates[index].node)
        return .ask(node: candidates[index].node, hold?.shorten(request, now: now) ?? request)
    }

    /// Returns the index of the candidate to ask now, if any. Nodes that have not been asked yet come first.
    private func due(at now: UInt64) -> Int? {
        candidates.indices
            .filter { !candidates[$0].isInFlight && candidates[$0].askAt ?? .max <= now }
            .min { candidates[$0].askAt! < candidates[$1].askAt! }
    }

    /// Updates the candidates if the shard's route has changed.
    private mutating func follow(_ route: Route) {
        guard route !== self.route else { return }
        self.route = route
        hasOthers = false
        let members = order(route)
        candidates.removeAll { !$0.isInFlight && !members.contains($0.node) }
        add(members)
    }

    /// Adds the cluster's other nodes as candidates if no replica is reachable. Returns whether it did.
    private mutating func addOthers() -> Bool {
        // A new route has removed the other nodes, whose earlier answers say nothing about its replicas.
        let hasAnswer = failures.contains { failure in
            !failure.error.isSilence && candidates.contains { $0.node == failure.node }
        }
        guard !hasOthers, !hasAnswer, let others = route?.others, !others.isEmpty else { return false }
        hasOthers = true
        add(others)
        return true
    }

    private mutating func add(_ nodes: [String]) {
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
    var failures = 0
    /// The earliest time at which to ask the node, or nil if it must not be asked again.
    var askAt: UInt64? = 0
}
