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

    /// Whether a request of this method costs little beyond its bytes and those of its response. Only such requests are
    /// answered in batches. Any other is handled alone, so that its connection's turn can end after it.
    @inlinable package var isSimple: Bool {
        rawValue <= Method.delete.rawValue || self == .store || self == .touch || self == .increment || self == .lock
            || self == .replicate
    }

    /// Whether a request of this method is answered in one piece. Other requests are answered in small steps.
    @inlinable package var isShort: Bool { rawValue <= Method.delete.rawValue || !mayTakeLong }

    @usableFromInline var mayTakeLong: Bool {
        switch self {
        case .getShardContents, .getStatus, .getShardMap, .recover, .gather, .scan, .getPositions, .getTop,
            .getRegistryCopy:
            true
        default: false
        }
    }

    /// The full name, or the number if there is no such method.
    package var name: String {
        Self.all.first { $0.method == self }?.name ?? "0x" + String(rawValue, radix: 16)
    }
}
