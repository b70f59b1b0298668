internal import KVWire

/// A request in flight, with the data needed to update its node's statistics when it completes.
struct SentRequest: Sendable {
    let node: NodeState
    let method: Method
    /// When the request was sent, in microseconds.
    let at: UInt64
    /// Whether the request is a long poll, which counts neither as load nor as a latency sample.
    let isHeld: Bool
    private let responseCount: UInt64

    init(_ method: Method, to node: NodeState, at now: UInt64, isHeld: Bool = false) {
        self.isHeld = isHeld
        self.node = node
        self.method = method
        at = now
        responseCount = node.responseCount
    }

    /// Whether any response has arrived from the node since this request was sent.
    var hasHeardFromNode: Bool { node.responseCount != responseCount }

    /// Returns how long the node has sent nothing while a response was due, in microseconds.
    func silence(now: UInt64) -> UInt64 { node.silence(sent: at, responseCount: responseCount, now: now) }
}

extension ClusterClient {
    /// Records that a request is about to be sent.
    func began(_ request: SentRequest) {
        if !request.isHeld { request.node.began() }
        if let observer { observer.asked(request.node.name, request.method) }
    }

    /// Records a successful response.
    /// - Returns: the current time, in microseconds.
    @discardableResult
    func answered(_ request: SentRequest) -> UInt64 {
        let now = time.monotonicMicroseconds
        if !request.isHeld { request.node.answered(began: request.at, now: now) }
        if request.method == .get { hedging.observe(began: request.at, ended: now) }
        nodes.answered(request.node, now: now)
        if let observer, !request.isHeld {
            observer.answered(request.node.name, request.method, microseconds: now - min(now, request.at))
        }
        return now
    }

    /// Records that a request failed or was abandoned, and updates the routing if the error lists the shard's replicas.
    func failed(_ request: SentRequest, _ error: RPCError) {
        let node = request.node
        let now = time.monotonicMicroseconds
        // Error responses are always fast, so only timeouts and cancellations count as latency samples.
        let waited = error.code == .deadlineExceeded || error.code == .cancelled ? now - min(now, request.at) : nil
        if !request.isHeld { node.ended(waited: waited, now: now) }
        if let observer { observer.failed(node.name, error) }
        if error.isFaultOfNode {
            // A timeout counts as silence only if the node has sent nothing since this request was sent.
            let isSilence = error.isSilence && (error.code == .unavailable || !request.hasHeardFromNode)
            nodes.failed(nodes.state(of: node.name), isSilence: isSilence, now: now)
        }
        if let view = error.view { learn(view, isCallFailing: true) }
    }

    /// Records that a later request of the same read has been answered, while these are still in flight.
    func overtook(_ requests: [SentRequest]) {
        observer?.hedgeWon()
        let until = time.monotonicMicroseconds + attemptMilliseconds * 1000
        for request in requests where !request.hasHeardFromNode { request.node.wasOvertaken(avoidingUntil: until) }
    }

    /// Ejects the node of an unanswered request from reads if the node has sent nothing for `attemptMilliseconds`.
    func checkSilence(_ request: SentRequest, now: UInt64) {
        if !request.isHeld, request.silence(now: now) >= attemptMilliseconds * 1000 {
            nodes.failed(nodes.state(of: request.node.name), isSilence: true, now: now)
        }
    }
}
