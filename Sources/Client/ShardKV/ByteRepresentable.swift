#if canImport(FoundationEssentials)
    public import FoundationEssentials
#else
    public import Foundation
#endif
public import NIOCore

/// A type that can be converted to and from the bytes of a key or value. Make your own types conform, to store them
/// directly. For `Codable` types there is ``JSONCoded``.
public protocol ByteRepresentable: Sendable {
    /// The bytes to store.
    var bytes: [UInt8] { get }
    /// Decodes a value from stored bytes. Returns nil if they are not a valid encoding.
    init?(bytes: [UInt8])
}

extension [UInt8]: ByteRepresentable {
    /// The array itself.
    public var bytes: [UInt8] { self }
    /// Creates an array of the bytes. This never fails.
    public init(bytes: [UInt8]) { self = bytes }
}

extension String: ByteRepresentable {
    /// The string's UTF-8 encoding.
    public var bytes: [UInt8] { Array(utf8) }
    /// Nil if the bytes are not UTF-8.
    public init?(bytes: [UInt8]) { self.init(validating: bytes, as: UTF8.self) }
}

extension Data: ByteRepresentable {
    /// A copy of the data's bytes.
    public var bytes: [UInt8] { Array(self) }
    /// Copies the bytes. This never fails.
    public init(bytes: [UInt8]) { self.init(bytes) }
}

extension ByteBuffer: ByteRepresentable {
    /// A copy of the readable bytes. The reader index is unchanged.
    public var bytes: [UInt8] { Array(buffer: self) }
}
