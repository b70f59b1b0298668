import KVOperations
import KVRedisCommands
import KVRedisKeys
import KVWire

/// The primaries that an export writes to: that of one Redis, or all of a Redis Cluster.
struct ExportTarget {
    let servers: [ExportServer]
    /// The index of each hash slot's server.
    private var owners = [Int](repeating: 0, count: RedisPartition.slotCount)
    private let discovery: Discovery

    /// - Parameter address: the primary, a sentinel, or any node of a Cluster.
    init(_ address: SourceAddress) throws {
        var address = address
        address.role = "the target"
        let seed = try SourceServer(address).info
        guard seed.number("sentinel_masters") <= 1 else {
            throw CommandFailure(
                "the sentinel \(address) monitors several primaries: give the address of the primary to export to"
            )
        }
        let mustBePrimary = !seed.isClusterNode && !seed.isSentinel
        let refusal = CommandFailure("\(address) is not the primary: give the address of the current primary")
        if mustBePrimary, !seed.isPrimary { throw refusal }
        discovery = try Discovery(address, sentinelMaster: nil)
        let primaries = try discovery.primaries()
        if mustBePrimary, primaries[0].server.info.runID != seed.runID { throw refusal }
        servers = try primaries.map { try ExportServer($0.address) }
        for (index, primary) in primaries.enumerated() {
            for slot in primary.slots.joined() { owners[slot] = index }
        }
    }

    func server(of key: Bytes) -> ExportServer { servers[owners[HashSlot.of(key: key)]] }

    /// Throws unless the servers have all that was sent, and are still the primaries of the same slots.
    func confirm() throws {
        for server in servers { try server.confirm() }
        let present = try discovery.primaries()
        guard try present.map(\.server.info.runID) == servers.map({ try $0.info().runID }),
            present.indices.allSatisfy({ index in present[index].slots.joined().allSatisfy { owners[$0] == index } })
        else { throw CommandFailure("the target has failed over, or has moved a slot") }
    }
}
