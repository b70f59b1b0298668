internal import CKeyValueProto

/// The least that a write needs of the disks: `Durability` of kv.proto.
package enum DurabilityLevel: UInt8, Sendable, CaseIterable {
    case ofServer, durable, logged, memory
}

extension DurabilityLevel {
    init(_ level: Kv__Durability) { self = UInt8(exactly: level.rawValue).flatMap(Self.init) ?? .ofServer }

    var encoded: Kv__Durability { Kv__Durability(UInt32(rawValue)) }
}
