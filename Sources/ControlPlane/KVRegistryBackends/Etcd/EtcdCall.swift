internal import KVRegistry
internal import KVShardMap

/// Hedges and retries one request across the members of etcd. It has no I/O and no clock.
///
/// The request goes to one member, and at each call of `tick` to one more, so a dead member costs one tick. A request
/// that a member has forwarded to a dead leader is lost without an error. The call therefore probes the members for
/// their Raft terms, and resends to a member whose term has grown or that has become reachable again. An etcd that is
/// merely slow gets the request at most once per member.
///
/// A copy is one transmission of the request.
struct EtcdCall {
    enum Reply: Sendable {
        case answer(EtcdAnswer)
        /// The request itself is wrong, so no member executes any copy of it.
        case invalid(RegistryError)
        /// This member did not execute the request, and asking the others would not help.
        case refused(RegistryError)
        /// This member did not get the request.
        case unsent(String)
        /// This member may have executed the request.
        case lost(String)
        /// Like `lost`, but the member has kept the connection open until the timeout.
        case unanswered(String)
        /// Like `lost`, but the member is running and a retry may succeed soon, for example after a change of leader.
        case interrupted(String)
    }

    enum Step {
        case send(member: Int)
        /// Ask the member for its term.
        case probe(member: Int)
        /// Return the response. `wasRepeated` is true if another copy of the request may have been executed before.
        case succeed(member: Int, EtcdAnswer, wasRepeated: Bool)
        /// Throw the error. `isAway` is true if etcd is unreachable, rather than refusing the request.
        case fail(RegistryError, isAway: Bool)
    }

    private struct Member {
        /// The Raft term in which this member last got the request. If nil, it is retried in any term.
        var term: UInt64?
        var isProbed = false
        /// Whether a probe has failed since the member last got the request. If so, that copy is probably stuck too.
        var wasAway = false
        var failure = "no answer"
        /// Whether it took the last copy of the request, and neither executed it in time nor ended the connection.
        var isRunning = false
    }

    /// Why running members of etcd may have no quorum.
    static let peerAdvice =
        "check that they reach each other's peer ports, and that each connects from an address in its certificate "
        + "(otherwise the others log \"rejected connection\")"

    private let endpoints: [NodeAddress]
    private var members: [Member]
    private var untried: ArraySlice<Int>
    /// The number of copies of the request that are in flight.
    private var openCount = 0
    /// Whether a copy of the request has failed, but may still have been executed.
    private var isInDoubt = false
    private var isLate = false

    /// - Parameter first: the index of the member to ask first.
    /// - Parameter term: the newest known Raft term.
    init(endpoints: [NodeAddress], first: Int, term: UInt64) {
        self.endpoints = endpoints
        members = endpoints.map { _ in Member(term: term) }
        untried = endpoints.indices.map { (first + $0) % endpoints.count }[...]
    }

    /// Returns the next steps. Call it once at the start, and then at regular intervals.
    /// - Parameter isLate: whether the call's deadline has passed. No more probes or retries are started then.
    mutating func tick(isLate: Bool) -> [Step] {
        self.isLate = isLate
        if let member = untried.popFirst() { return send(to: member) }
        if isLate { return failIfOver() }
        let idle = members.indices.filter { !members[$0].isProbed }
        for member in idle { members[member].isProbed = true }
        return idle.map { .probe(member: $0) }
    }

    /// Handles the result of a probe.
    /// - Parameter term: the member's Raft term, or nil if it did not answer.
    mutating func probed(_ member: Int, term: UInt64?) -> [Step] {
        members[member].isProbed = false
        if term == nil { members[member].wasAway = true }
        guard let term, !isLate, members[member].wasAway || members[member].term.map({ term > $0 }) ?? true else {
            return []
        }
        members[member].term = term
        members[member].wasAway = false
        return send(to: member)
    }

    mutating func replied(_ member: Int, _ reply: Reply) -> [Step] {
        openCount -= 1
        members[member].isRunning = false
        switch reply {
        case .answer(let answer): return [.succeed(member: member, answer, wasRepeated: isInDoubt || openCount > 0)]
        case .invalid(let error): return [.fail(error, isAway: false)]
        case .refused(var error):
            error.isInDoubt = isInDoubt || openCount > 0
            return [.fail(error, isAway: false)]
        case .unsent(let message): members[member].failure = message
        case .lost(let message):
            members[member].failure = message
            isInDoubt = true
        case .unanswered(let message):
            members[member].failure = message
            members[member].isRunning = true
            isInDoubt = true
        case .interrupted(let message):
            members[member].failure = message
            members[member].isRunning = true
            isInDoubt = true
            members[member].term = nil
        }
        if let next = untried.popFirst() { return send(to: next) }
        return failIfOver()
    }

    private mutating func send(to member: Int) -> [Step] {
        openCount += 1
        return [.send(member: member)]
    }

    private func failIfOver() -> [Step] {
        guard openCount == 0, isLate || members.allSatisfy({ $0.term != nil }) else { return [] }
        let failures = zip(endpoints, members).map { "\($0): \($1.failure)" }.joined(separator: "; ")
        // A member that has no quorum takes requests, and does not answer them.
        let areRunning = members.count > 1 && members.allSatisfy(\.isRunning)
        let advice =
            areRunning ? "; each address takes connections, so if its members have no leader, \(Self.peerAdvice)" : ""
        let error = RegistryError(.unavailable, "etcd does not answer (\(failures))\(advice)", isInDoubt: isInDoubt)
        return [.fail(error, isAway: true)]
    }
}
