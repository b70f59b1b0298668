package import KVAdmin
import KVClient
package import KVOperations
package import KVSharding
package import KVStatus
package import KVWire
package import ShardKV

/// What a backup or a restore needs of a cluster. A command has a `ClusterSession`, and the simulation has its own.
package protocol TransferSession: Sendable {
    var clock: any TaskClock { get }
    var timeouts: CallTimeouts { get set }
    /// The only node that gets requests, or nil for all nodes.
    var node: String? { get }

    func shardMap() async throws(CommandFailure) -> ShardMap
    func status(of map: ShardMap) async -> ClusterStatus

    /// The shard's members, as far as the client has learned them.
    func knownMembers(of shard: Int) -> [String]
    func hasFailedRecently(_ node: String) -> Bool
    /// Whether the node is reached only through another one.
    func isRouted(_ node: String) -> Bool

    func send<Request: RequestMessage>(_ request: Request, to node: String, timeout: Duration)
        async throws(ShardKVError) -> Request.Response
    func send<Request: RequestMessage>(_ request: Request, toShard shard: Int, timeout: Duration)
        async throws(ShardKVError) -> Request.Response
    func write(_ request: some MutationRequest, timeout: Duration) async throws(ShardKVError) -> MutationResponse

    /// - Returns: false if `ifAbsent` is set, and the key has a value.
    func set(_ key: [UInt8], _ value: [UInt8], ttl: Duration?, ifAbsent: Bool) async throws(ShardKVError) -> Bool
    func hasValue(_ key: [UInt8]) async throws(ShardKVError) -> Bool
    func hasKeys(withPrefix prefix: [UInt8]) async throws(ShardKVError) -> Bool
}

extension ClusterSession: TransferSession {
    package var clock: any TaskClock { SystemTaskClock() }

    package func status(of map: ShardMap) async -> ClusterStatus { await .ask(client, map, timeout: timeouts.plain) }

    package func knownMembers(of shard: Int) -> [String] { client.cluster.view(of: shard)?.members.map(\.node) ?? [] }
    package func hasFailedRecently(_ node: String) -> Bool { client.cluster.nodes.isEjected(node) }
    package func isRouted(_ node: String) -> Bool { client.isRouted(node) }

    package func send<Request: RequestMessage>(_ request: Request, to node: String, timeout: Duration)
        async throws(ShardKVError) -> Request.Response
    {
        try await client.send(request, to: node, timeout: timeout)
    }

    package func send<Request: RequestMessage>(_ request: Request, toShard shard: Int, timeout: Duration)
        async throws(ShardKVError) -> Request.Response
    {
        try await client.send(request, toShard: shard, timeout: timeout)
    }

    package func write(_ request: some MutationRequest, timeout: Duration) async throws(ShardKVError)
        -> MutationResponse
    {
        try await client.write(request, timeout)
    }

    package func set(_ key: [UInt8], _ value: [UInt8], ttl: Duration?, ifAbsent: Bool) async throws(ShardKVError)
        -> Bool
    {
        try await KeyValueAccess(self).set(key, value, ttl: ttl, if: ifAbsent ? .absent : .none) != nil
    }

    package func hasValue(_ key: [UInt8]) async throws(ShardKVError) -> Bool {
        try await KeyValueAccess(self).metadata(of: key) != nil
    }

    package func hasKeys(withPrefix prefix: [UInt8]) async throws(ShardKVError) -> Bool {
        var keys = try KeyValueAccess(self).keys(withPrefix: prefix).makeAsyncIterator()
        return try await keys.next(isolation: #isolation) != nil
    }
}
