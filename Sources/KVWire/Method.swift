internal import CKeyValueProto
internal import CProtobufC

/// A method's number in a frame: its service in the high byte, its place in the service in the low one.
public struct Method: Sendable, Hashable, RawRepresentable {
    /// As in a frame's header.
    public var rawValue: UInt16

    /// Any number; only those of kv.proto are known.
    @inlinable
    public init(rawValue: UInt16) { self.rawValue = rawValue }

    /// Compares the numbers.
    @inlinable
    public static func == (left: Method, right: Method) -> Bool { left.rawValue == right.rawValue }

    /// Its requests are answered in batches as they come. The others may take long: their answers take turns, a step at
    /// a time.
    @inlinable package var isShort: Bool { rawValue <= Method.delete.rawValue || !mayTakeLong }

    @usableFromInline var mayTakeLong: Bool {
        switch self {
        case .getShardContents, .getStatus, .getShardMap, .recover, .gather, .scan, .getPositions: true
        default: false
        }
    }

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
