internal import KVShardMap

extension ShardMapSource {
    private static let scheme = "shardkv://"
    private static let defaultPort = 9000

    /// The server of this machine, at the default port.
    package static var local: ShardMapSource { .servers(["127.0.0.1:\(defaultPort)"]) }

    /// The servers that a URL names: `shardkv://a:9000,b:9000`. A host without a port has the port 9000. The
    /// option `?routed=true` sends all requests through these servers.
    /// - Throws: INVALID_ARGUMENT for any other text.
    public init(url: String) throws(ShardKVError) { try self.init(url: url, named: "the URL") }

    /// Parses a URL. Errors refer to it by `name` and do not quote it, because it may contain a password.
    init(url: String, named name: String) throws(ShardKVError) {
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
