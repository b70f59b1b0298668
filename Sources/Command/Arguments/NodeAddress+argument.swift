import ArgumentParser
import KVShardMap

extension NodeAddress: ExpressibleByArgument {
    /// Parses `HOST:PORT`. An IPv6 address must be in brackets, as in `[::1]:9000`.
    package init?(argument: String) { self.init(parsing: argument) }
}
