#if canImport(Glibc)
    internal import Glibc
#elseif canImport(Musl)
    internal import Musl
#endif
internal import KVSharding

extension ShardMapSource {
    private static let scheme = "shardkv://"
    private static let defaultPort = 9000

    /// The server of this machine, at the default port.
    package static var local: ShardMapSource { .servers(["127.0.0.1:\(defaultPort)"]) }

    /// The servers that a URL names: `shardkv://a:9000,b:9000`. A host without a port has the port 9000. The
    /// option `?routed=true` sends all requests through these servers.
    /// - Throws: INVALID_ARGUMENT for any other text.
    public init(url: String) throws(ShardKVError) { try self.init(url: url, named: "the URL") }

    /// The servers of the environment variable `SHARDKV_URL`. Nil if it is not set, or empty.
    /// - Throws: INVALID_ARGUMENT if it is not such a URL.
    public static func fromEnvironment() throws(ShardKVError) -> ShardMapSource? {
        guard let url = getenv("SHARDKV_URL").map({ String(cString: $0) }), !url.isEmpty else { return nil }
        return try ShardMapSource(url: url, named: "SHARDKV_URL")
    }

    /// The error does not show the URL, which may have a password.
    private init(url: String, named name: String) throws(ShardKVError) {
        var list = url.dropFirst(Self.scheme.count)
        let query = ["?routed=true", "?routed=false"].first { list.hasSuffix($0) } ?? ""
        list.removeLast(query.count)
        if list.last == "/" { list.removeLast() }
        let servers = list.split(separator: ",", omittingEmptySubsequences: false).map { host in
            host.last == "]" || !host.contains(":") ? "\(host):\(Self.defaultPort)" : String(host)
        }
        guard url.lowercased().hasPrefix(Self.scheme),
            !list.contains(where: { "/@?#".contains($0) || $0.isWhitespace }),
            servers.allSatisfy({ NodeAddress(parsing: $0) != nil })
        else {
            let message =
                "\(name) must be \(Self.scheme)HOST:PORT,HOST:PORT,… without a user or path; the only option is ?routed=true"
            throw ShardKVError(.invalidArgument, message)
        }
        self = .servers(servers, routed: query == "?routed=true")
    }
}

extension ShardKVClient.Configuration {
    /// The defaults, with the servers of a URL such as `shardkv://a:9000,b:9000`.
    /// - Parameter url: nil = that of the environment variable `SHARDKV_URL`, or else `shardkv://127.0.0.1:9000`.
    /// - Throws: INVALID_ARGUMENT if it is not such a URL.
    public init(url: String? = nil) throws(ShardKVError) {
        let source = if let url { try ShardMapSource(url: url) } else { try ShardMapSource.fromEnvironment() }
        self.init(shardMap: source ?? .local)
    }
}

extension ShardKVClient {
    /// A client with the default configuration, for the servers of a URL such as `shardkv://a:9000,b:9000`.
    /// - Parameter url: nil = that of the environment variable `SHARDKV_URL`, or else `shardkv://127.0.0.1:9000`.
    /// - Throws: INVALID_ARGUMENT if it is not such a URL.
    public convenience init(url: String? = nil) throws(ShardKVError) {
        try self.init(configuration: Configuration(url: url))
    }
}
