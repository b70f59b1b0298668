import KVSharding
import KVWire
import ShardKV

/// Reads whole shards, page by page. What is written meanwhile may or may not be seen.
struct ShardReader {
    let client: ShardKVClient
    let map: ShardMap
    let options: ClientOptions

    private static let pageBytes = 4 << 20

    init(_ client: ShardKVClient, _ options: ClientOptions) async throws(CommandFailure) {
        self.client = client
        self.options = options
        map = try await options.shardMap(of: client)
    }

    /// Hands over the live records of a shard; they come from one of its nodes.
    func read(_ shard: Int, _ take: ([ShardValue]) throws(CommandFailure) -> Void) async throws(CommandFailure) {
        guard map.shards.contains(shard) else {
            throw CommandFailure("INVALID_ARGUMENT: there is no shard \(shard); the map has 1…\(map.numShards)")
        }
        var request = GetShardContentsRequest(shard: shard, maxPageBytes: Self.pageBytes)
        // While a shard moves, other nodes have it than those that the map wants.
        let wanted = map.members(of: shard)
        let nodes = wanted.isEmpty ? [] : wanted + map.nodeNames.filter { !wanted.contains($0) }
        var page = try await firstPage(request, from: options.node.map { [$0] } ?? nodes)
        while true {
            try take(page.response.values)
            guard !page.response.nextPageToken.isEmpty else { return }
            request.pageToken = page.response.nextPageToken
            do throws(ShardKVError) {
                page.response = try await client.send(request, to: page.node, timeout: options.readTimeout)
            } catch { throw CommandFailure(error) }
        }
    }

    /// From the first of the nodes that answers; the next pages must come from the same.
    private func firstPage(
        _ request: GetShardContentsRequest,
        from nodes: [String]
    ) async throws(CommandFailure) -> (node: String, response: GetShardContentsResponse) {
        var failure = CommandFailure("UNAVAILABLE: shard \(request.shard) has no node in the shard map")
        for node in nodes {
            do throws(ShardKVError) {
                return (node, try await client.send(request, to: node, timeout: options.readTimeout))
            } catch { if node == nodes[0] { failure = CommandFailure(error) } }
        }
        throw failure
    }
}
