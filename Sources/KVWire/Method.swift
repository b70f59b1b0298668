/// A method's number in a frame. The .proto files have it in a comment behind the method.
public struct Method: Sendable, Hashable, RawRepresentable {
    /// As in a frame's header.
    public var rawValue: UInt16

    /// Any number; only those of `all` are known.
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
        case .getShardContents, .getStatus, .getShardMap, .recover, .gather, .scan, .getPositions, .getTop: true
        default: false
        }
    }

    /// The full name, or the number if there is no such method.
    package var name: String {
        Self.all.first { $0.method == self }?.name ?? "0x" + String(rawValue, radix: 16)
    }
}
