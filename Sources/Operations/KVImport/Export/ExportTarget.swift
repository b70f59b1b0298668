import KVOperations
import KVRedis
import KVWire

/// The primaries that an export writes to: that of one Redis, or all of a Redis Cluster.
struct ExportTarget {
    private(set) var servers: [ExportServer] = []
    /// The owner of each hash slot. It is empty without Cluster mode.
    private var owners: [ExportServer] = []

    /// - Parameter address: the primary, or any node of a Cluster.
    init(_ address: SourceAddress) throws {
        let seed = try ExportServer(address)
        guard try seed.info().isClusterNode else {
            servers = [seed]
            return
        }
        var found = [ExportServer?](repeating: nil, count: RedisPartition.slotCount)
        for range in try seed.ask(command("CLUSTER", "SLOTS")).elements.map(\.elements) {
            guard range.count >= 3, let first = range[0].integer, let last = range[1].integer,
                0 <= first, first <= last, last < found.count, let owner = Self.address(of: range[2], seed: address)
            else { throw CommandFailure("\(address): its reply to CLUSTER SLOTS is malformed") }
            let known = servers.first { $0.address.endpoint == owner.endpoint }
            let server = try known ?? ExportServer(owner)
            if known == nil { servers.append(server) }
            for slot in first...last { found[slot] = server }
        }
        owners = found.compactMap(\.self)
        guard owners.count == found.count else {
            throw CommandFailure("some slots of the Cluster have no master: see redis-cli --cluster check \(address)")
        }
    }

    func server(of key: Bytes) -> ExportServer { owners.isEmpty ? servers[0] : owners[HashSlot.of(key: key)] }

    /// - Parameter node: a node in the reply to CLUSTER SLOTS. An empty host means that of the seed.
    private static func address(of node: Reply, seed: SourceAddress) -> SourceAddress? {
        guard node.elements.count >= 2, let port = node.elements[1].integer else { return nil }
        let host = node.elements[0].text.isEmpty ? seed.endpoint.host : node.elements[0].text
        return seed.at(Endpoint(host: host, port: port))
    }
}
