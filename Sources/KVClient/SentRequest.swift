internal import KVWire

/// A request under way, as far as its end shows something of its node.
struct SentRequest: Sendable {
    let node: NodeState
    let method: Method
    /// When it left, in microseconds.
    let at: UInt64
    /// The node may hold it. Then it counts neither as load, nor as a sample of the latency.
    let isHeld: Bool
    private let signCount: UInt64

    init(_ method: Method, to node: NodeState, at now: UInt64, isHeld: Bool = false) {
        self.isHeld = isHeld
        self.node = node
        self.method = method
        at = now
        signCount = node.signCount
    }

    /// The node has sent something since, if only to others.
    var hasSeenSign: Bool { node.signCount != signCount }

    /// For how long the node has had a request to answer, and has not sent anything, in microseconds.
    func silence(now: UInt64) -> UInt64 { node.silence(sent: at, signCount: signCount, now: now) }
}

extension ClusterClient {
    /// It is about to leave.
    func began(_ request: SentRequest) {
        if !request.isHeld { request.node.began() }
        if let observer { observer.asked(request.node.name, request.method) }
    }

    /// It was answered.
    /// - Returns: now, in microseconds.
    @discardableResult
    func answered(_ request: SentRequest) -> UInt64 {
        let now = time.monotonicMicroseconds
        if !request.isHeld { request.node.answered(began: request.at, now: now) }
        nodes.answered(request.node, now: now)
        if let observer, !request.isHeld {
            observer.answered(request.node.name, request.method, microseconds: now - min(now, request.at))
        }
        return now
    }

    /// It failed, or was left. What the error tells of the shard's view is learned.
    func failed(_ request: SentRequest, _ error: RPCError) {
        let (node, now) = (request.node, time.monotonicMicroseconds)
        // A refusal is always quick, so it is no sample of the latency.
        let waited = error.code == .deadlineExceeded || error.code == .cancelled ? now - min(now, request.at) : nil
        if !request.isHeld { node.ended(waited: waited, now: now) }
        if let observer { observer.failed(node.name, error) }
        if error.isFaultOfNode {
            // A node that answers other requests is not silent, however long this one takes.
            let isSilence = error.isSilence && (error.code == .unavailable || !request.hasSeenSign)
            nodes.failed(nodes.state(of: node.name), isSilence: isSilence, now: now)
        }
        if let view = error.view { learn(view) }
    }

    /// It has waited for some time: a node that has not sent anything for as long as an attempt may take is left out of
    /// reads.
    func checkSilence(_ request: SentRequest, now: UInt64) {
        if !request.isHeld, request.silence(now: now) >= attemptMilliseconds * 1000 {
            nodes.failed(nodes.state(of: request.node.name), isSilence: true, now: now)
        }
    }
}
