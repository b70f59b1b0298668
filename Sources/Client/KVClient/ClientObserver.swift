package import KVWire

/// Receives a client's events, for metrics. It is called often, on any thread.
package protocol ClientObserver: Sendable {
    /// Called before each request to a node, including retries and hedged reads.
    func asked(_ node: String, _ method: Method)
    func answered(_ node: String, _ method: Method, microseconds: UInt64)
    func failed(_ node: String, _ error: RPCError)
    /// Called when a read asks another replica while an earlier request is still in flight.
    func hedged()
    /// Called when a later request of a read succeeds while an earlier one is still in flight.
    func hedgeWon()
    /// Called when a replicated write ends on the followers' receipts, before the primary has answered.
    func endedOnReceipts()
    /// Called when a failing node is ejected, so that reads avoid it. `returned` reports the end of the ejection.
    func ejected(_ node: String)
    func returned(_ node: String)
    /// Called when a call asks the retry budget for a retry or a hedged read.
    /// - Parameters:
    ///   - isAllowed: whether the budget allowed the request.
    ///   - left: the number of retries that remain in the budget.
    func wantedToRetry(isAllowed: Bool, left: Double)
}
