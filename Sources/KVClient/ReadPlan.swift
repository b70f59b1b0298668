package import KVWire

/// Asks one node after the other until one answers.
///
/// While a node has not answered for its share of the deadline, the next one is asked too, and the first answer counts:
/// a node that waits for its shard's next primary is not given up. A hedged read does so earlier. A node that said that
/// its trouble will pass is asked again later. If no member of the view can be reached, the other nodes are asked: they
/// tell the newest view.
package struct ReadPlan<Request: RequestMessage>: CallPlan {
    package let deadline: UInt64
    package let hold: Hold?
    private let request: Request
    private let attemptMilliseconds: UInt64
    private let hedgeMilliseconds: UInt64?
    private let order: @Sendable (Route) -> [String]
    private let fault: @Sendable (Request.Response) -> RPCError?

    private var route: Route?
    private var candidates: [ReadCandidate] = []
    private var hasOthers = false
    /// The nodes that were asked, by the request's number.
    private var asked: [String] = []
    /// When another node is asked, though one has yet to answer.
    private var moreAt: UInt64 = 0
    /// The next request is a retry, and counts against the retry budget.
    private var isRetry = false
    private var failures: [CallFailure.Replica] = []
    private var outcome: Result<Request.Response, CallFailure>?

    /// - Parameters:
    ///   - attemptMilliseconds: how long to wait for a node at most before the next one is asked.
    ///   - hedgeMilliseconds: the same for the first one; nil = the read is not hedged.
    ///   - order: the nodes of a route in the order to ask them.
    ///   - fault: what is wrong with a response, so that another node has to be asked.
    package init(
        _ request: Request,
        deadline: UInt64,
        attemptMilliseconds: UInt64,
        hedgeMilliseconds: UInt64? = nil,
        hold: Hold? = nil,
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

    /// How long to wait for a node before the next one is asked: an equal part of what is left for each, and no more
    /// than an attempt.
    static func lateAfter(left milliseconds: UInt64, nodes: Int, attemptMilliseconds: UInt64) -> UInt64 {
        max(1, min(attemptMilliseconds, milliseconds / UInt64(max(1, nodes))))
    }

    package mutating func next(_ context: CallContext) -> CallStep<Request, Request.Response> {
        if let outcome { return .end(outcome) }
        if context.now >= deadline { return .end(.failure(failure(.noAnswer))) }
        follow(context.route)
        let isWaiting = candidates.contains { $0.isUnderWay }
        if isWaiting, context.now < moreAt { return .wait(until: moreAt) }
        guard let index = due(at: context.now) else {
            if let soonest = candidates.filter({ !$0.isUnderWay }).compactMap({ $0.askAt }).min(), soonest < deadline {
                return .wait(until: soonest)
            }
            if isWaiting { return .wait(until: nil) }
            return addOthers() ? next(context) : .end(.failure(failure(.noAnswer)))
        }
        if isWaiting || isRetry, !replacesSilentNodes(candidates[index].node, context.route), !context.mayRetry() {
            guard isWaiting else { return .end(.failure(.unanswered(failures, isOutOfBudget: true))) }
            moreAt = context.now + attemptMilliseconds
            return .wait(until: moreAt)
        }
        return ask(index, now: context.now)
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
        failures.removeAll { $0.node == node }
        failures.append(CallFailure.Replica(node: node, error: error))
        if error.endsCall { outcome = .failure(.unanswered(failures)) }
        isRetry = !error.isRedirect && !error.isUnsent
        moreAt = context.now
        guard let index = candidates.firstIndex(where: { $0.node == node }) else { return }
        candidates[index].isUnderWay = false
        let isWorthwhile = error.isTransient || error.code == .deadlineExceeded || error.mayHaveExecuted
        let wait = RetryWait.milliseconds(after: error, attempt: candidates[index].failures, context.random)
        candidates[index].askAt = isWorthwhile ? context.now + wait : nil
        candidates[index].failures += 1
    }

    package func failure(_ error: RPCError) -> CallFailure {
        let silent = candidates.filter { $0.isUnderWay }.map { CallFailure.Replica(node: $0.node, error: error) }
        var failure = CallFailure.unanswered(failures + silent)
        if error.code == .cancelled { failure.code = .cancelled }
        return failure
    }

    /// The read has only been at nodes that are silent or have left, so it adds no load to the others.
    private func replacesSilentNodes(_ next: String, _ route: Route) -> Bool {
        let well = route.nodes.filter { !$0.isSilent }.map(\.name)
        return well.contains(next) && !asked.contains(where: well.contains)
    }

    private mutating func ask(_ index: Int, now: UInt64) -> CallStep<Request, Request.Response> {
        let left = candidates.count { !$0.isUnderWay && $0.askAt == 0 }
        let lateAfter = Self.lateAfter(left: deadline - now, nodes: left, attemptMilliseconds: attemptMilliseconds)
        moreAt = max(now, hold?.end ?? 0) + (asked.isEmpty ? min(lateAfter, hedgeMilliseconds ?? lateAfter) : lateAfter)
        candidates[index].isUnderWay = true
        asked.append(candidates[index].node)
        return .ask(node: candidates[index].node, hold?.shorten(request, now: now) ?? request)
    }

    /// The one whose turn it is: those that were not asked yet come first.
    private func due(at now: UInt64) -> Int? {
        candidates.indices
            .filter { !candidates[$0].isUnderWay && candidates[$0].askAt ?? .max <= now }
            .min { candidates[$0].askAt! < candidates[$1].askAt! }
    }

    /// The shard may have a newer view.
    private mutating func follow(_ route: Route) {
        guard route !== self.route else { return }
        self.route = route
        hasOthers = false
        let members = order(route)
        candidates.removeAll { !$0.isUnderWay && !members.contains($0.node) }
        add(members)
    }

    /// No member can be reached.
    private mutating func addOthers() -> Bool {
        guard !hasOthers, failures.allSatisfy({ $0.error.isSilence }), let others = route?.others, !others.isEmpty
        else {
            return false
        }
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

/// A node that a read may ask. It is outside the generic type, so that code for its arrays is specialized.
private struct ReadCandidate {
    let node: String
    var isUnderWay = false
    var failures = 0
    /// When it may be asked; nil = not any more.
    var askAt: UInt64? = 0
}
