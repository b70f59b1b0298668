import ArgumentParser
import KVConnections
import KVOperations
import KVShardMap
import KVWire
import ShardKV

/// The options of every command that talks to a cluster.
struct ClientOptions: ParsableArguments {
    @Option(
        help: """
            The cluster's URL, such as shardkv://a:9000,b:9000. (default: SHARDKV_URL, or the file in \
            SHARDKV_SHARDMAP, or shardkv://127.0.0.1:9000)
            """
    )
    var url: String?

    @Option(
        help: "Read the shard map from this file instead of fetching it from the servers.",
        completion: .file(extensions: ["json"])
    )
    var shardmap: String?

    @Option(
        parsing: .unconditional,
        help: """
            The timeout of each request, such as 250ms, 1s or 2m. (default: 3s, plus 1s per 8MiB written; 10s for \
            reads, except in shardkv stress)
            """
    )
    var timeout: Duration?

    @Option(
        help: """
            Send requests only to this node, without failover. Reads return the node's local copy, which may be stale.
            """
    )
    var node: String?

    @OptionGroup(title: "Security") var security: ClientSecurityOptions

    func validate() throws {
        if let timeout, timeout <= .zero { throw ValidationError("--timeout must be above 0") }
        if url != nil, shardmap != nil { throw ValidationError("Give only one of --url and --shardmap") }
    }

    var timeouts: CallTimeouts { CallTimeouts(chosen: timeout) }

    /// Combines the options with the environment, and reads the token.
    /// - Parameter hasRegistry: whether `--registry` names the cluster, so that the environment need not.
    func connector(hasRegistry: Bool = false) throws(CommandFailure) -> ClusterConnector {
        let source = hasRegistry && url == nil ? try? namedSource : try namedSource
        let token = try security.token()
        return ClusterConnector(source: source, tls: security.tlsOptions, token: token, timeouts: timeouts, node: node)
    }

    /// See `ClusterConnector.withSession`.
    func withSession<Result>(
        _ configure: (inout ShardKVClient.Configuration) -> Void = { _ in },
        _ body: (ClusterSession) async throws(CommandFailure) -> Result
    ) async throws(CommandFailure) -> Result {
        try await connector().withSession(configure, body)
    }

    /// The path of the shard map's file, or an empty string if the map comes from the servers.
    var shardMapPath: String { if case .file(let path) = try? source { path } else { "" } }

    /// The source of the shard map that an option or environment variable specifies, if any.
    var namedSource: ShardMapSource? {
        get throws(CommandFailure) {
            if let shardmap { return .file(path: shardmap) }
            do throws(ShardKVError) {
                if let url { return try ShardMapSource(url: url) }
                return try ClientVariables.ofProcess.source()
            } catch { throw CommandFailure(error) }
        }
    }

    /// The user's server addresses, which forward requests to nodes that cannot be reached directly. Commands that open
    /// their own connections need them.
    var gateways: Gateways { (try? source.gateways) ?? Gateways() }

    private var source: ShardMapSource {
        get throws(CommandFailure) { try namedSource ?? .local }
    }
}
