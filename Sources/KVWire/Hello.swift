internal import CKeyValueProto
package import KVCore

/// The first frame of a server: its clock and its limits.
package struct Hello: ConvertedMessage, Hashable {
    package var serverTimeMilliseconds: UInt64
    package var protocolVersion: UInt32
    package var limits: Limits
    package var maxPayloadBytes: Int
    package var node: String
    package var serverVersion: String
    package var mapEpoch: UInt64
    /// The cluster's identifier; empty = not known yet.
    package var cluster: String
    /// Distinguishes the processes of one node.
    package var process: UInt64
    /// The challenge with which another server proves its membership.
    package var challenge: [UInt8]
    /// A hash of the registry's location, and the greatest revision that the server has seen there.
    package var registry: UInt64 = 0
    package var registryRevision: UInt64 = 0

    package init(
        serverTimeMilliseconds: UInt64,
        limits: Limits,
        node: String,
        serverVersion: String,
        mapEpoch: UInt64,
        cluster: String = "",
        process: UInt64 = 0,
        challenge: [UInt8] = []
    ) {
        self.serverTimeMilliseconds = serverTimeMilliseconds
        protocolVersion = UInt32(Preface.version)
        self.limits = limits
        maxPayloadBytes = limits.maxPayloadBytes
        self.node = node
        self.serverVersion = serverVersion
        self.mapEpoch = mapEpoch
        self.cluster = cluster
        self.process = process
        self.challenge = challenge
    }

    static var unpackC: UnpackFunction<Kv__Hello> { kv__hello__unpack }

    init(_ message: Kv__Hello) {
        serverTimeMilliseconds = message.server_time_ms
        protocolVersion = message.protocol_version
        limits = Limits(maxKeyBytes: Int(message.max_key_bytes), maxValueBytes: Int(message.max_value_bytes))
        maxPayloadBytes = Int(message.max_payload_bytes)
        node = String(cString: message.node)
        serverVersion = String(cString: message.server_version)
        mapEpoch = message.map_epoch
        cluster = String(cString: message.cluster)
        process = message.process
        challenge = Array(message.challenge.view)
        registry = message.registry
        registryRevision = message.registry_revision
    }

    func message(in builder: MessageBuilder) -> UnsafeMutablePointer<Kv__Hello> {
        let message = builder.make(kv__hello__init)
        message.pointee.server_time_ms = serverTimeMilliseconds
        message.pointee.protocol_version = protocolVersion
        message.pointee.max_key_bytes = UInt32(clamping: limits.maxKeyBytes)
        message.pointee.max_value_bytes = UInt32(clamping: limits.maxValueBytes)
        message.pointee.max_payload_bytes = UInt32(clamping: maxPayloadBytes)
        message.pointee.node = builder.text(node)
        message.pointee.server_version = builder.text(serverVersion)
        message.pointee.map_epoch = mapEpoch
        message.pointee.cluster = builder.text(cluster)
        message.pointee.process = process
        message.pointee.challenge = builder.bytes(challenge)
        message.pointee.registry = registry
        message.pointee.registry_revision = registryRevision
        return message
    }
}
