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

    /// The full name, or the number if there is no such method.
    package var name: String {
        Self.all.first { $0.method == self }?.name ?? "0x" + String(rawValue, radix: 16)
    }

    /// The name without its service, such as `Get`.
    package var shortName: String { String(name.split(separator: ".").last ?? "") }
}
