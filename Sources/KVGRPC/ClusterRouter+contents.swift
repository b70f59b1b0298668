internal import KVClient
internal import KVCore
internal import KVSharding
internal import KVWire
internal import ShardKV

/// The pages of a shard's contents come from one node, whichever node's gRPC port is asked: its name stands before its
/// page token.
extension ClusterRouter {
    private static let maxTokenBytes = 1024
    private static let invalidToken = RPCError(.invalidArgument, "invalid page token: use the one of the previous page")

    func contents(
        _ request: GetShardContentsRequest,
        _ timeoutMilliseconds: UInt64,
        _ reply: ReplyAddress
    ) -> @Sendable () -> Void {
        guard request.pageToken.count <= Self.maxTokenBytes else {
            reply.send(Self.invalidToken)
            return {}
        }
        let task = Task {
            do throws(RPCError) {
                reply.send(try await contents(request, timeoutMilliseconds))
            } catch { reply.send(error) }
        }
        return { task.cancel() }
    }

    private func contents(
        _ request: GetShardContentsRequest,
        _ timeoutMilliseconds: UInt64
    ) async throws(RPCError) -> GetShardContentsResponse {
        var request = request
        var nodes = try await members(of: request.shard, timeoutMilliseconds)
        if !request.pageToken.isEmpty {
            guard let (node, token) = Self.split(request.pageToken), client.cluster.shardMap?.nodes[node] != nil else {
                throw Self.invalidToken
            }
            (nodes, request.pageToken) = ([node], token)
        }
        var failure = RPCError(.unavailable, "shard \(request.shard) has no replica", reason: .notReady)
        for node in nodes {
            do throws(RPCError) {
                var response = try await page(request, from: node, timeoutMilliseconds / UInt64(nodes.count))
                if !response.nextPageToken.isEmpty {
                    response.nextPageToken = Array(node.utf8) + [0] + response.nextPageToken
                }
                return response
            } catch { failure = error }
        }
        throw failure
    }

    private func page(
        _ request: GetShardContentsRequest,
        from node: String,
        _ timeoutMilliseconds: UInt64
    ) async throws(RPCError) -> GetShardContentsResponse {
        let began = ContinuousClock.now
        let result = await gate.inTurn(at: node) { () -> Result<GetShardContentsResponse, RPCError> in
            let waited = UInt64((ContinuousClock.now - began) / .milliseconds(1))
            guard waited < timeoutMilliseconds else { return .failure(Overload.error) }
            do throws(CallFailure) {
                return .success(
                    try await client.cluster.send(request, to: node, timeoutMilliseconds: timeoutMilliseconds - waited)
                )
            } catch { return .failure(error.asRPCError) }
        }
        return try (result ?? .failure(Overload.error)).get()
    }

    private static func split(_ token: [UInt8]) -> (node: String, token: [UInt8])? {
        guard let end = token.firstIndex(of: 0), end > 0 else { return nil }
        return (String(decoding: token[..<end], as: UTF8.self), Array(token[(end + 1)...]))
    }

    private func members(of shard: Int, _ timeoutMilliseconds: UInt64) async throws(RPCError) -> [String] {
        do throws(CallFailure) {
            let map = try await client.cluster.fetchedMap(timeoutMilliseconds: timeoutMilliseconds)
            guard map.shards.contains(shard) else {
                throw CallFailure(.invalidArgument, "there is no shard \(shard); the map has 1…\(map.numShards)")
            }
            return client.cluster.view(of: shard)?.members.map(\.node) ?? map.members(of: shard)
        } catch { throw error.asRPCError }
    }
}
