package import KVShardMap
package import KVStatus
package import KVWire

/// An operator's connections to the nodes of a cluster.
package protocol NodeAccess {
    /// The node to which the operator has limited the requests, or nil.
    var chosenNode: String? { get }
    /// The operator's timeout for each call, or nil for the defaults.
    var timeout: Duration? { get }
    /// The clock of the operator's machine.
    var clock: any TaskClock { get }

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

extension ClusterStatus {
    /// Asks nodes for their status, all at once. If one is silent although another one still hears it, the others are
    /// asked again when they have had the time to notice.
    package static func gather(
        from names: [String],
        of map: ShardMap,
        clock: any TaskClock,
        _ ask: @escaping @Sendable (_ name: String) async -> Node
    ) async -> ClusterStatus {
        func answers(of names: [String]) async -> [Node] {
            let answers = await withTaskGroup { group in
                for name in names { group.addTask { await ask(name) } }
                return await group.reduce(into: [:]) { $0[$1.name] = $1 }
            }
            return names.map { answers[$0]! }
        }
        var status = ClusterStatus(map: map, nodes: await answers(of: names))
        if status.isContradictory {
            try? await clock.sleep(for: .milliseconds(noticeMilliseconds))
            status.update(await answers(of: status.nodes.filter { !$0.isSilent }.map(\.name)))
        }
        return status
    }
}
