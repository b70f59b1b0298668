package import KVShardMap

/// The record that a node writes under the registry key `node/NAME` at each start. The entry's revision serves as the
/// node's incarnation, a number that grows with each restart.
package struct NodeRegistration: Sendable, Hashable {
    package var address: NodeAddress
    package var process: UInt64
    /// The node's failure zone, or nil if it has not declared one.
    package var zone: String?
    /// The id of the node's data directory, which equals the `process` of the first process that used it. It is nil if
    /// the node keeps its records in memory only.
    package var disk: UInt64?
    /// Where Redis clients reach the node; nil if it has no Redis port.
    package var redisAddress: NodeAddress?
    /// Where Redis Cluster clients reach the node; nil if it has no Cluster port.
    package var redisClusterAddress: NodeAddress?
    /// The process's incarnation, if a rebuild of the registry has given this entry another revision.
    package var incarnation: UInt64?
    /// A marker that every node since release 0.4.0 writes. Release 0.5.0 forwards no Redis command to a node without
    /// it. Neither that release nor this one starts beside such a node.
    package var hasRecentRedisCommands = false
    package var unknownFields = UnknownFields()

    /// Whether the process started without any records: it has no data directory, or is the first to use it.
    package var hasStartedEmpty: Bool { disk == nil || disk == process }

    package init(address: NodeAddress, process: UInt64, zone: String? = nil, disk: UInt64? = nil) {
        self.address = address
        self.zone = zone
        self.process = process
        self.disk = disk
    }
}

extension NodeRegistration: RegistryValue {
    package init(fields: inout RegistryFieldDecoder) throws(RegistryValueError) {
        address = NodeAddress(host: try fields.take("address"), port: try fields.take("port"))
        process = try fields.take("process")
        zone = try fields.takeIfPresent("zone")
        disk = try fields.takeIfPresent("disk")
        redisAddress = try (fields.takeIfPresent("redis") as String?).flatMap { NodeAddress(parsing: $0) }
        redisClusterAddress = try (fields.takeIfPresent("redisCluster") as String?).flatMap { NodeAddress(parsing: $0) }
        incarnation = try fields.takeIfPresent("incarnation")
        hasRecentRedisCommands = try fields.takeIfPresent("recentRedisCommands") ?? false
        guard address.port <= 65_535 else { throw RegistryValueError("\"port\" is above 65535") }
    }

    package func write(to fields: inout RegistryFieldEncoder) {
        fields.put("address", address.host)
        fields.put("port", address.port)
        fields.put("process", process)
        fields.put("zone", zone)
        fields.put("disk", disk)
        fields.put("redis", redisAddress?.description)
        fields.put("redisCluster", redisClusterAddress?.description)
        fields.put("incarnation", incarnation)
        fields.put("recentRedisCommands", hasRecentRedisCommands ? true : nil)
    }
}
