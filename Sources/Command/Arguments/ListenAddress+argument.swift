import ArgumentParser
import KVCluster
import KVSharding

extension ListenAddress: ExpressibleByArgument {
    /// Parses `HOST:PORT`. An IPv6 address must be in brackets, as in `[::1]:9000`.
    package init?(argument: String) {
        guard let address = NodeAddress(parsing: argument) else { return nil }
        self.init(host: address.host, port: UInt16(address.port))
    }
}
