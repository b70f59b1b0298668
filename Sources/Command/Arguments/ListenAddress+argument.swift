import ArgumentParser
import KVSharding
package import ShardKVServer

extension ListenAddress: ExpressibleByArgument {
    /// Parses `HOST:PORT`. An IPv6 address must be in brackets, as in `[::1]:9000`.
    package init?(argument: String) {
        guard let address = NodeAddress(parsing: argument) else { return nil }
        self.init(host: address.host, port: UInt16(address.port))
    }
}

extension ServerSecurity.PlainListener: ExpressibleByArgument {
    package init?(argument: String) {
        if argument == "none" {
            self = .none
        } else if let address = ListenAddress(argument: argument) {
            self = .at(address)
        } else {
            return nil
        }
    }
}

extension ServerSecurity.TLSMode: ExpressibleByArgument {}
