package import ShardKV
package import TestCluster

extension Cluster {
    /// The variables with which a client finds this cluster, and may do everything.
    package var clientEnvironment: [String: String] {
        let source =
            if case .planned = options.placement { ["SHARDKV_URL": url] } else { ["SHARDKV_SHARDMAP": mapPath] }
        return credentials.merging(source) { $1 }
    }

    /// A client that may do everything.
    /// - Parameters:
    ///   - source: of its shard map; by default the cluster's file if it has one, and otherwise the servers.
    ///   - timeout: of its calls, or nil for the library's default.
    package func client(_ source: ShardMapSource? = nil, timeout: Duration? = nil) throws -> ShardKVClient {
        let usual: ShardMapSource =
            if case .planned = options.placement { .servers(nodes.map(address)) } else { .file(path: mapPath) }
        var configuration = ShardKVClient.Configuration(shardMap: source ?? usual)
        if let timeout { configuration.timeout = timeout }
        if let certificates { configuration.tls = .init(authorities: certificates.authority) }
        if let token { configuration.token = try .init(token) }
        return try ShardKVClient(configuration: configuration)
    }

    package func patientClient() throws -> ShardKVClient { try client(timeout: .seconds(60)) }
}
