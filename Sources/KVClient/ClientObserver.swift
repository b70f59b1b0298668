package import KVWire

/// Receives a client's events, for metrics. It is called often, on any thread.
package protocol ClientObserver: Sendable {
    /// Called before each request to a node, including retries and hedged reads.
    func asked(_ node: String, _ method: Method)
    func answered(_ node: String, _ method: Method, microseconds: UInt64)
    func failed(_ node: String, _ error: RPCError)
    /// A read asked another replica while one had yet to answer.
    func hedged()
    /// The second replica of a hedged read answered first.
    func hedgeWon()
    /// Called when a failing node is ejected, so that reads avoid it. `returned` reports the end of the ejection.
    func ejected(_ node: String)
    func returned(_ node: String)
    /// A call wanted to retry.
    /// - Parameters: - isAllowed: the retry budget allowed it. - left: the remaining budget.
    func wantedToRetry(isAllowed: Bool, left: Double)
}
