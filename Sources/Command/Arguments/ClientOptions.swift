import ArgumentParser
import KVConnections
import KVSharding
import KVWire
import Logging
import ShardKV

/// The options of every command that talks to a cluster.
struct ClientOptions: ParsableArguments {
    @Option(
        help: """
            Servers of the cluster: shardkv://a:9000,b:9000. (default: SHARDKV_URL, or the file in SHARDKV_SHARDMAP, \
            or shardkv://127.0.0.1:9000)
            """
    )
    var url: String?

    @Option(
        help: "Read the shard map from this file, instead of the servers.",
        completion: .file(extensions: ["json"])
    )
    var shardmap: String?

    @Option(
        help: ArgumentHelp(
            "The same as --url, without shardkv://.",
            valueName: "host:port,…"
        )
    )
    var nodes: String?

    @Option(
        parsing: .unconditional,
        help: """
            How long a call may take: 250ms, 1s, 2m. (default: 3s, plus 1s for each 8MiB that is set; 10s for reads, \
            except in shardkv stress)
            """
    )
    var timeout: Duration?

    @Option(help: "Send requests only to this node, without failover.")
    var node: String?

    @OptionGroup(title: "Security") var security: ClientSecurityOptions

    static let defaultTimeout = ShardKVClient.Configuration.defaultTimeout

    func validate() throws {
        if let timeout, timeout <= .zero { throw ValidationError("--timeout must be above 0") }
        if [url, shardmap, nodes].count(where: { $0 != nil }) > 1 {
            throw ValidationError("Give only one of --url, --shardmap and --nodes")
        }
    }

    /// The timeout of a call that transfers no value.
    var plainTimeout: Duration { timeout ?? Self.defaultTimeout }

    /// The timeout of a read, which is longer because the size of the values is not known in advance.
    var readTimeout: Duration { timeout ?? .seconds(10) }

    /// The timeout of a write, which by default grows with the size of its value.
    func writeTimeout(valueBytes: Int) -> Duration {
        timeout ?? Self.defaultTimeout + .milliseconds(1000 * valueBytes / (8 << 20))
    }

    /// Creates a client, runs `body` with it, and closes it. The client reloads a changed map file meanwhile.
    /// - Parameter configure: changes the client's options.
    func withClient<Result>(
        _ configure: (inout ShardKVClient.Configuration) -> Void = { _ in },
        _ body: (ShardKVClient) async throws(CommandFailure) -> Result
    ) async throws(CommandFailure) -> Result {
        let client = try makeClient(configure)
        let following = Task { try? await client.run() }
        let result: Swift.Result<Result, CommandFailure>
        do throws(CommandFailure) {
            if let node {
                var map = try await knownMap(of: client)
                if map.nodes[node] == nil { map = try await shardMap(of: client) }
                guard map.nodes[node] != nil else {
                    let names = map.nodeNames.joined(separator: ", ")
                    throw CommandFailure("INVALID_ARGUMENT: the shard map has no node \(node); it has \(names)")
                }
            }
            result = .success(try await body(client))
        } catch {
            let isLost = error.isUnavailable && client.shardMap == nil && (try? namedSource) == nil
            let advice = "; start a server, or name the cluster with --url, SHARDKV_URL or SHARDKV_SHARDMAP"
            result = .failure(isLost ? CommandFailure(error.message + advice) : error)
        }
        following.cancel()
        await client.close()
        return try result.get()
    }

    private func makeClient(
        _ configure: (inout ShardKVClient.Configuration) -> Void
    ) throws(CommandFailure) -> ShardKVClient {
        let source = try source
        let token = try security.token()
        do throws(ShardKVError) {
            var logger = Logger(label: "shardkv")
            logger.logLevel = .error
            var configuration = ShardKVClient.Configuration(shardMap: source)
            configuration.tls = security.tlsOptions
            configuration.token = token
            // On a busy machine every handshake may outlast the usual second, and then no retry would succeed.
            configuration.connections.connectTimeoutMilliseconds =
                Int64(min(max(plainTimeout / 3, .seconds(1)), .seconds(5)) / .milliseconds(1))
            // Keep the user's addresses as gateways, which forward requests to nodes that cannot be reached directly,
            // even if `configure` replaces the source of the shard map.
            if let named = try? namedSource { configuration.connections.gateways = try named.gateways }
            configure(&configuration)
            return try ShardKVClient(configuration: configuration, logger: logger)
        } catch { throw CommandFailure(error) }
    }

    /// The path of the shard map's file, or an empty string if the map comes from the servers.
    var shardMapPath: String { if case .file(let path) = try? source { path } else { "" } }

    /// The source of the shard map that an option or environment variable specifies, if any.
    var namedSource: ShardMapSource? {
        get throws(CommandFailure) {
            if let shardmap { return .file(path: shardmap) }
            do throws(ShardKVError) {
                if let url { return try ShardMapSource(url: url) }
                if let nodes, nodes.contains("/") { return try ShardMapSource(url: nodes) }
                if let nodes { return .servers(nodes.split(separator: ",").map(String.init)) }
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
