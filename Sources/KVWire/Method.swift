internal import CKeyValueProto
internal import CProtobufC

/// A method's number in a frame: its service in the high byte, its place in the service in the low one.
public struct Method: Sendable, Hashable, RawRepresentable {
    /// As in a frame's header.
    public var rawValue: UInt16

    /// Any number; only those of kv.proto are known.
    @inlinable
    public init(rawValue: UInt16) { self.rawValue = rawValue }

    /// `kv.Kv.Get`.
    @inlinable public static var get: Method { Method(rawValue: 0x0000) }
    /// `kv.Kv.Set`.
    @inlinable public static var set: Method { Method(rawValue: 0x0001) }
    /// `kv.Kv.Delete`.
    @inlinable public static var delete: Method { Method(rawValue: 0x0002) }
    /// `kv.Kv.ReplicateSet`.
    @inlinable public static var replicateSet: Method { Method(rawValue: 0x0009) }
    /// `kv.Peer.Store`.
    @inlinable public static var store: Method { Method(rawValue: 0x0102) }
    /// `kv.Peer.PassOn`.
    @inlinable public static var passOn: Method { Method(rawValue: 0x0104) }

    /// Compares the numbers.
    @inlinable
    public static func == (left: Method, right: Method) -> Bool { left.rawValue == right.rawValue }

    /// Its requests are answered in batches as they come. The others may take long: their answers take turns, a step at
    /// a time.
    @inlinable package var isShort: Bool { rawValue <= Method.delete.rawValue || !mayTakeLong }

    @usableFromInline var mayTakeLong: Bool {
        switch self {
        case .getShardContents, .getStatus, .getShardMap, .recover, .gather: true
        default: false
        }
    }

    package static let getShardContents = Method(rawValue: 0x0003)
    package static let getStatus = Method(rawValue: 0x0004)
    package static let getShardMap = Method(rawValue: 0x0005)
    package static let getView = Method(rawValue: 0x0006)
    package static let recover = Method(rawValue: 0x0007)
    package static let authenticate = Method(rawValue: 0x0008)
    package static let raiseVersions = Method(rawValue: 0x000A)
    package static let introduce = Method(rawValue: 0x0100)
    package static let heartbeat = Method(rawValue: 0x0101)
    package static let gather = Method(rawValue: 0x0103)

    /// Only other servers may call it, or an operator who can read the registry. A caller whose token allows
    /// administration may also call `recover`.
    package var isForMembers: Bool { rawValue >> 8 == 1 || self == .recover }

    /// Every method of kv.proto with its full name (`kv.Kv.Get`), from the generated service descriptors.
    package static let all: [(method: Method, name: String)] =
        [kv_service_descriptor(), kv_peer_service_descriptor()].enumerated().flatMap { number, descriptor in
            let service = descriptor!.pointee
            return (0..<Int(service.n_methods)).map { place in
                (
                    Method(rawValue: UInt16(number) << 8 | UInt16(place)),
                    String(cString: service.name) + "." + String(cString: service.methods[place].name)
                )
            }
        }

    /// The full name, or the number if kv.proto has no such method.
    package var name: String {
        Self.all.first { $0.method == self }?.name ?? "0x" + String(rawValue, radix: 16)
    }
}
