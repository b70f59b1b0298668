public import CKeyValueProto

/// The least that a write needs of the disks: `Durability` of kv.proto.
public enum DurabilityLevel: UInt8, Sendable, CaseIterable {
    case ofServer, durable, logged, memory
}

extension DurabilityLevel {
    /// A level that this version does not know is the server's.
    @inlinable
    public init(_ level: Kv__Durability) {
        switch level.rawValue {
        case 1: self = .durable
        case 2: self = .logged
        case 3: self = .memory
        default: self = .ofServer
        }
    }

    var encoded: Kv__Durability { Kv__Durability(UInt32(rawValue)) }
}
