/// A method's number in a frame. The .proto files give it in a comment after the method.
public struct Method: Sendable, Hashable, RawRepresentable {
    /// The number that appears in a frame's header.
    public var rawValue: UInt16

    /// Wraps any number, including one that is not a known method in `all`.
    @inlinable
    public init(rawValue: UInt16) { self.rawValue = rawValue }

    /// Compares the numbers.
    @inlinable
    public static func == (left: Method, right: Method) -> Bool { left.rawValue == right.rawValue }

    /// Whether requests of this method are cheap enough to be answered in batches as they arrive. Other requests are
    /// answered in small steps, taking turns with each other.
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
