internal import KVCore
internal import KVShardMap

#if canImport(Glibc)
    internal import Glibc
#elseif canImport(Musl)
    internal import Musl
#else
    internal import Darwin
#endif

/// The environment variables that all clients and commands read. Explicit arguments win over them.
package struct ClientVariables: Sendable {
    package static let ofProcess = ClientVariables { getenv($0).map { String(cString: $0) } }

    private let read: @Sendable (String) -> String?

    package init(_ read: @escaping @Sendable (String) -> String?) { self.read = read }

    /// The variable's value, or nil if it is unset or empty. A file of variables may leave a space or a CR in it.
    private subscript(name: String) -> String? { read(name).map(\.trimmed).flatMap { $0.isEmpty ? nil : $0 } }

    package func source() throws(ShardKVError) -> ShardMapSource? {
        guard let url = self["SHARDKV_URL"] else { return self["SHARDKV_SHARDMAP"].map { .file(path: $0) } }
        let source = try ShardMapSource(url: url, named: "SHARDKV_URL")
        if let path = self["SHARDKV_SHARDMAP"], !Self.map(at: path, hasServersOf: source) {
            throw ShardKVError(
                .invalidArgument,
                "SHARDKV_URL and SHARDKV_SHARDMAP are both set, and may name different clusters: unset one of them"
            )
        }
        return source
    }

    private static func map(at path: String, hasServersOf source: ShardMapSource) -> Bool {
        guard case .servers(let servers, _) = source else { return false }
        guard let map = try? ShardMap(json: FileSnapshot(path: path).content) else { return false }
        return servers.allSatisfy { NodeAddress(parsing: $0).map(map.nodes.values.contains) ?? false }
    }

    /// Returns the TLS settings, with the values that `given` lacks taken from the environment.
    /// - Returns: nil if neither `given` nor the environment enables TLS.
    package func tls(completing given: ShardKVClient.TLS?) -> ShardKVClient.TLS? {
        var tls = given ?? ShardKVClient.TLS()
        tls.authorities = tls.authorities ?? self["SHARDKV_TLS_CA"]
        tls.certificate = tls.certificate ?? self["SHARDKV_TLS_CERTIFICATE"]
        tls.key = tls.key ?? self["SHARDKV_TLS_KEY"]
        tls.serverName = tls.serverName ?? self["SHARDKV_TLS_SERVER_NAME"]
        return given == nil && [tls.authorities, tls.certificate, tls.key].allSatisfy { $0 == nil } ? nil : tls
    }

    package func token() throws(ShardKVError) -> ShardKVClient.Token? {
        let name = self["SHARDKV_TOKEN"] == nil ? "SHARDKV_TOKEN_FILE" : "SHARDKV_TOKEN"
        guard let value = self[name] else { return nil }
        do throws(ShardKVError) {
            if name == "SHARDKV_TOKEN" { return try ShardKVClient.Token(value) }
            return try ShardKVClient.Token(file: value)
        } catch { throw ShardKVError(.invalidArgument, "\(name): \(error.message)") }
    }
}

extension ShardKVClient.Configuration {
    /// Creates a default configuration. The cluster and credentials come from the arguments, or else from the
    /// environment.
    ///
    /// `SHARDKV_TLS_CERTIFICATE` and `SHARDKV_TLS_KEY` name the files of a client certificate.
    /// `SHARDKV_TLS_SERVER_NAME` sets ``ShardKVClient/TLS/serverName``.
    /// - Parameters:
    ///   - url: such as `shardkv://a:9000,b:9000`. The default is `SHARDKV_URL` or the map file in
    ///     `SHARDKV_SHARDMAP`, or else `shardkv://127.0.0.1:9000`. If both are set, the map must list every address of
    ///     the URL.
    ///   - ca: the path of the CA's PEM file, which turns TLS on. The default is `SHARDKV_TLS_CA`.
    ///   - token: a token that `shardkv token` printed. The default is `SHARDKV_TOKEN`, or else the file in
    ///     `SHARDKV_TOKEN_FILE`, whose changes the client follows.
    /// - Throws: INVALID_ARGUMENT for a malformed URL or token.
    public init(url: String? = nil, ca: String? = nil, token: String? = nil) throws(ShardKVError) {
        try self.init(url: url, ca: ca, token: token, variables: .ofProcess)
    }

    package init(url: String?, ca: String?, token: String?, variables: ClientVariables) throws(ShardKVError) {
        let source = if let url { try ShardMapSource(url: url) } else { try variables.source() }
        self.init(shardMap: source ?? .local)
        tls = variables.tls(completing: ca.map { ShardKVClient.TLS(authorities: $0) })
        if let token { self.token = try ShardKVClient.Token(token) } else { self.token = try variables.token() }
    }
}

extension ShardKVClient {
    /// A client with the configuration that ``Configuration/init(url:ca:token:)`` makes from these arguments and the
    /// environment.
    /// - Throws: INVALID_ARGUMENT for a malformed URL or token, or a file that cannot be used.
    public convenience init(url: String? = nil, ca: String? = nil, token: String? = nil) throws(ShardKVError) {
        try self.init(configuration: Configuration(url: url, ca: ca, token: token))
    }
}
