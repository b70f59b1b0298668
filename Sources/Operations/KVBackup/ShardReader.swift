import KVAdmin
package import KVCore
import KVMetadata
package import KVOperations
import KVShardMap
package import KVWire
import ShardKV

/// Reads whole shards, page by page. Only an up-to-date replica answers, so each page reflects all writes acknowledged
/// before it. Concurrent writes may or may not appear, unless the shard is read as a snapshot.
package struct ShardReader: Sendable {
    let map: ShardMap
    let session: any TransferSession

    /// Every shard has a gap after this version, so it answers with its position alone.
    static let beginning = Version(rawValue: 1)
    private static let maxPageBytes = 4 << 20

    package init(_ session: any TransferSession) async throws(CommandFailure) {
        self.session = session
        map = try await session.shardMap()
    }

    /// Passes the live records of a shard to `take`, page by page. All pages come from the same node.
    /// - Parameters:
    ///   - asSnapshot: whether all pages show the shard as it was when the first page was read.
    ///   - staleAllowed: whether a member may answer with records that are not committed.
    /// - Returns: the position of a snapshot, or `.none` if it is stale.
    @discardableResult
    package func read(
        _ shard: Int,
        asSnapshot: Bool = false,
        staleAllowed: Bool = false,
        _ take: ([ShardValue]) async throws(CommandFailure) -> Void
    )
        async throws(CommandFailure) -> Version
    {
        guard map.shards.contains(shard) else {
            throw CommandFailure("INVALID_ARGUMENT: there is no shard \(shard); the map has 1…\(map.numShards)")
        }
        var window = TransferWindow(mostBytes: Self.maxPageBytes)
        var request = GetShardContentsRequest(shard: shard, maxPageBytes: window.bytes)
        request.snapshot = asSnapshot
        request.staleAllowed = staleAllowed
        var source = session.node
        while true {
            let began = session.clock.now
            let page = try await page(request) { source.map { [$0] } ?? nodes(of: shard) }
            if let node = session.node, session.isRouted(node) {
                throw CommandFailure("\(node) is reached only through another node: connect to it, or leave out --node")
            }
            window.note(window.bytes, took: began.duration(to: session.clock.now))
            try await take(page.response.values)
            if page.response.nextPageToken.isEmpty { return page.response.position }
            request.pageToken = page.response.nextPageToken
            request.maxPageBytes = window.bytes
            // A page token is valid only at the node that issued it.
            source = page.node
        }
    }

    /// Passes the shard's changes after a position to `take`, page by page. It tries each node once.
    ///
    /// If a node fails midway, the next one begins again. Its records then replace the earlier ones of the same keys.
    /// - Returns: the new position, and whether no node could tell all changes up to it.
    package func changes(of shard: Int, since: Version, _ take: ([ShardValue]) -> Void) async throws(CommandFailure)
        -> (position: Version, isGap: Bool)
    {
        var gap: Version?
        var failure: CommandFailure?
        for node in nodes(of: shard) {
            var window = TransferWindow(mostBytes: Self.maxPageBytes)
            var request = GetShardContentsRequest(shard: shard)
            request.snapshot = true
            request.since = since
            do throws(ShardKVError) {
                while true {
                    let began = session.clock.now
                    request.maxPageBytes = window.bytes
                    let page = try await session.send(request, to: node, timeout: session.timeouts.read)
                    window.note(window.bytes, took: began.duration(to: session.clock.now))
                    if page.isGap {
                        if since == Self.beginning { return (page.position, true) }
                        gap = gap ?? page.position
                        break
                    }
                    take(page.values)
                    request.pageToken = page.nextPageToken
                    if request.pageToken.isEmpty { return (page.position, false) }
                }
            } catch {
                if error.code == .permissionDenied || error.code == .unauthenticated { throw CommandFailure(error) }
                failure = failure ?? CommandFailure(error)
            }
        }
        if let gap { return (gap, true) }
        var last = failure ?? CommandFailure("UNAVAILABLE: shard \(shard) has no node")
        last.isTransient = true
        throw last
    }

    package func position(of shard: Int) async throws(CommandFailure) -> Version {
        try await changes(of: shard, since: Self.beginning) { _ in }.position
    }

    func clusterName() async throws(CommandFailure) -> String {
        var failure = CommandFailure("UNAVAILABLE: the shard map has no node")
        let nodes = map.nodeNames
        for node in nodes.filter({ !session.hasFailedRecently($0) }) + nodes.filter(session.hasFailedRecently) {
            do throws(ShardKVError) {
                return try await session.send(GetStatusRequest(), to: node, timeout: session.timeouts.plain).cluster
            } catch { failure = CommandFailure(error) }
        }
        throw failure
    }

    /// Returns the nodes to try, in order. The shard's last known replicas come first, because during a move the nodes
    /// in the map may not have the shard yet. Nodes that have recently failed come last.
    private func nodes(of shard: Int) -> [String] {
        let wanted = map.members(of: shard)
        if wanted.isEmpty { return [] }
        let members = session.knownMembers(of: shard)
        var seen: Set<String> = []
        let nodes = (members + wanted + map.nodeNames).filter { seen.insert($0).inserted }
        return nodes.filter { !session.hasFailedRecently($0) } + nodes.filter(session.hasFailedRecently)
    }

    /// Fetches a page from the first node that answers. While a node is not ready, it retries until the read timeout.
    private func page(
        _ request: GetShardContentsRequest,
        from nodes: () -> [String]
    ) async throws(CommandFailure) -> (node: String, response: GetShardContentsResponse) {
        let deadline = session.clock.now + session.timeouts.read
        while true {
            var errors: [ShardKVError] = []
            for node in nodes() {
                do throws(ShardKVError) {
                    return (node, try await session.send(request, to: node, timeout: session.timeouts.read))
                } catch { errors.append(error) }
            }
            let notReady = errors.first { $0.code != .notFound && $0.replicaFailures.contains(where: \.isTransient) }
            guard let error = notReady ?? errors.first(where: { $0.code != .notFound }) ?? errors.first else {
                throw CommandFailure("UNAVAILABLE: shard \(request.shard) has no node in the shard map")
            }
            guard notReady != nil, session.clock.now < deadline else { throw CommandFailure(error) }
            do { try await session.clock.sleep(for: .milliseconds(100)) } catch {
                throw CommandFailure("CANCELLED: the read was cancelled")
            }
        }
    }
}
