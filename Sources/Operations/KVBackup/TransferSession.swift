package import KVAdmin
import KVClient
import KVCore
import KVMetadata
package import KVOperations
package import KVShardMap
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

    func get(_ request: GetRequest) async throws(ShardKVError) -> GetResponse
    /// - Parameter shard: the last page's `nextShard`.
    func scan(_ request: ScanRequest, shard: Int) async throws(ShardKVError) -> ScanResponse
}

extension TransferSession {
    /// The version of the key's value, or `.none` if it has no value.
    func version(of key: [UInt8]) async throws(ShardKVError) -> Version {
        let response = try await get(GetRequest(key: key, metadataOnly: true, anyLayout: true))
        return response.wasFound ? response.version : .none
    }

    /// Passes the keys of the records with this prefix to `body`, page by page, until it returns false. A key may come
    /// twice. It includes the records of a layout that is not in force.
    func scan(prefix: [UInt8], _ body: ([ScanResponse.Item]) async throws -> Bool) async throws {
        var request = ScanRequest(prefix: prefix, keysOnly: true, anyLayout: true)
        var shard = 1
        while true {
            let page = try await scan(request, shard: shard)
            guard try await body(page.items), !page.nextPageToken.isEmpty else { return }
            request.pageToken = page.nextPageToken
            shard = page.nextShard
        }
    }

    /// Passes all items of a scan to `body`, and retries each page. A key may come twice.
    func scan(_ first: ScanRequest, _ transfer: Transfer, _ body: (ScanResponse.Item) async throws -> Void)
        async throws(CommandFailure)
    {
        var request = first
        var shard = 1
        repeat {
            let page = try await transfer.retry { try await scan(request, shard: shard) }
            try await CommandFailure.catching { for item in page.items { try await body(item) } }
            transfer.advance()
            request.pageToken = page.nextPageToken
            shard = page.nextShard
        } while !request.pageToken.isEmpty
    }

    /// Whether a record with this prefix passes `test`.
    func hasRecord(withPrefix prefix: [UInt8], where test: (UnsafeRawBufferPointer) -> Bool) async throws -> Bool {
        var isFound = false
        try await scan(prefix: prefix) { items in
            isFound = items.contains { $0.key.withUnsafeBytes(test) }
            return !isFound
        }
        return isFound
    }

    /// Makes the future versions of these shards greater than `version`.
    func raiseVersions(of shards: [Int], above version: Version, _ transfer: Transfer) async throws {
        _ = try await shards.concurrentMap(limit: 64) { shard in
            try await raiseVersions(RaiseVersionsRequest(shard: shard, above: version), transfer)
        }
    }

    /// Tells the audit log that a restore begins. The call waits for no view, so it is not repeated and logged again.
    func announceRestore(at shard: Int, _ transfer: Transfer) async throws(CommandFailure) {
        try await raiseVersions(RaiseVersionsRequest(shard: shard, beginsRestore: true), transfer)
    }

    func raiseVersions(_ request: RaiseVersionsRequest, _ transfer: Transfer) async throws(CommandFailure) {
        _ = try await transfer.retry { try await send(request, toShard: request.shard, timeout: timeouts.read) }
        transfer.advance()
    }

    /// Sends the request to each node in turn, until one has carried it out.
    func changeSettings(_ request: ChangeSettingsRequest) async throws(CommandFailure) {
        var failure = CommandFailure("the shard map has no node")
        for node in try await shardMap().nodeNames {
            do throws(ShardKVError) {
                _ = try await send(request, to: node, timeout: timeouts.read)
                return
            } catch { failure = CommandFailure(error) }
            if failure.isAboutKey { break }
        }
        throw failure
    }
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

    package func get(_ request: GetRequest) async throws(ShardKVError) -> GetResponse {
        do throws(CallFailure) {
            return try await client.cluster.get(request, isHedged: false, timeoutMilliseconds: readMilliseconds)
        } catch { throw ShardKVError(error) }
    }

    package func scan(_ request: ScanRequest, shard: Int) async throws(ShardKVError) -> ScanResponse {
        do throws(CallFailure) {
            return try await client.cluster.scan(request, shard: shard, timeoutMilliseconds: readMilliseconds)
        } catch { throw ShardKVError(error) }
    }

    private var readMilliseconds: UInt64 { UInt64(max(1, timeouts.read / .milliseconds(1))) }
}

extension TransactRequest.Operation {
    /// - Parameter ttlMilliseconds: 0 if the value never expires.
    package static func set(_ key: [UInt8], to value: [UInt8], ttlMilliseconds: Int64 = 0) -> Self {
        Self(request: .set(SetRequest(key: key, value: value, ttlMilliseconds: ttlMilliseconds)))
    }

    package static func delete(_ key: [UInt8]) -> Self { Self(request: .delete(DeleteRequest(key: key))) }

    static func get(_ key: [UInt8], metadataOnly: Bool = false) -> Self {
        Self(request: .get(GetRequest(key: key, metadataOnly: metadataOnly)))
    }
}

extension TransactRequest.Check {
    /// - Parameter version: `.none` if the key must have no value.
    init(_ key: [UInt8], hasVersion version: Version) {
        self.init(key: key, condition: version.isNone ? .absent : .version(version))
    }

    init(_ key: [UInt8], hasValue value: [UInt8]) {
        self.init(key: key, condition: WriteCondition(test: .value(value)))
    }
}
