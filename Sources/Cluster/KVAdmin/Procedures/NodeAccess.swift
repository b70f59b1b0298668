package import KVStatus
package import KVWire

/// An operator's connections to the nodes of a cluster.
package protocol NodeAccess {
    /// The node to which the operator has limited the requests, or nil.
    var chosenNode: String? { get }
    /// The operator's timeout for each call, or nil for the defaults.
    var timeout: Duration? { get }

    /// Finds the shard map in force, and asks its nodes for their statuses.
    /// - Parameter nodes: the nodes to ask, or nil for all.
    /// - Throws: if no shard map is known at all. A silent node is part of the result.
    func status(of nodes: [String]?) async throws(AdminFailure) -> ClusterStatus

    func send<Request: RequestMessage>(_ request: Request, to node: String, timeout: Duration)
        async throws(AdminFailure) -> Request.Response

    /// Sends a request that may be retried to one node after another, until one answers or refuses it for good.
    func sendToAny<Request: RequestMessage>(_ request: Request) async throws(AdminFailure) -> Request.Response
}

extension NodeAccess {
    /// The status of the chosen node, or else of all nodes.
    func chosenStatus() async throws(AdminFailure) -> ClusterStatus { try await status(of: chosenNode.map { [$0] }) }
}
