package import KVRegistry
import KVShardMap

/// `etcd://HOST:PORT,HOST:PORT/PREFIX`: the members of an etcd cluster, and the key prefix of one ShardKV cluster.
package struct EtcdAddress: Sendable, Hashable, CustomStringConvertible {
    package static let scheme = "etcd://"

    let endpoints: [NodeAddress]
    let prefix: String

    package init(_ text: String) throws(RegistryError) {
        let rest = text.hasPrefix(Self.scheme) ? text.dropFirst(Self.scheme.count) : ""
        let hosts = rest.prefix { $0 != "/" }
        let path = rest.dropFirst(hosts.count).split(separator: "/").joined(separator: "/")
        prefix = path.isEmpty ? "shardkv" : path
        endpoints = hosts.split(separator: ",", omittingEmptySubsequences: false).compactMap(Self.endpoint(_:))
        guard !hosts.isEmpty, text.last?.isWhitespace == false, endpoints.count == hosts.count(where: { $0 == "," }) + 1
        else {
            throw RegistryError(
                .unusable,
                "\(text) is not a valid etcd address; expected etcd://HOST:PORT,HOST:PORT/PREFIX"
            )
        }
    }

    package var description: String {
        "\(Self.scheme)\(endpoints.map(\.description).joined(separator: ","))/\(prefix)"
    }

    /// Reads `http://HOST:PORT` or `https://HOST:PORT`.
    static func endpoint(ofURL url: String) -> NodeAddress? {
        url.split(separator: "/").dropFirst().first.flatMap { endpoint($0) }
    }

    private static func endpoint(_ text: Substring) -> NodeAddress? {
        guard let address = NodeAddress(parsing: text), address.port > 0 else { return nil }
        return address
    }
}
