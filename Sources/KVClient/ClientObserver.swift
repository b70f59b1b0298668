package import KVWire

/// Receives a client's events, for metrics. It is called often, on any thread.
package protocol ClientObserver: Sendable {
    /// A request is about to leave for a node: the first of a call, or one more.
    func asked(_ node: String, _ method: Method)
    func answered(_ node: String, _ method: Method, microseconds: UInt64)
    func failed(_ node: String, _ error: RPCError)
    /// A read asked another replica while one had yet to answer.
    func hedged()
    /// The second replica of a hedged read answered first.
    func hedgeWon()
    /// The node is ejected from reads, or its ejection ends.
    func ejected(_ node: String)
    func returned(_ node: String)
    /// A call wanted to retry.
    /// - Parameters: - isAllowed: the retry budget allowed it. - left: the remaining budget.
    func wantedToRetry(isAllowed: Bool, left: Double)
}
