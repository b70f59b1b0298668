#if canImport(FoundationEssentials)
    public import FoundationEssentials
#else
    public import Foundation
#endif
public import NIOCore

/// What can stand for the bytes of a key or of a value. Make your own types conform, to store them as they are.
/// For `Codable` types there is ``JSONCoded``.
public protocol ByteRepresentable: Sendable {
    /// What is stored.
    var bytes: [UInt8] { get }
    /// Nil if the bytes stand for no such value.
    init?(bytes: [UInt8])
}

extension [UInt8]: ByteRepresentable {
    /// Itself.
    public var bytes: [UInt8] { self }
    /// Takes any bytes.
    public init(bytes: [UInt8]) { self = bytes }
}

extension String: ByteRepresentable {
    /// In UTF-8.
    public var bytes: [UInt8] { Array(utf8) }
    /// Nil if the bytes are not UTF-8.
    public init?(bytes: [UInt8]) { self.init(validating: bytes, as: UTF8.self) }
}

extension Data: ByteRepresentable {
    /// The same bytes.
    public var bytes: [UInt8] { Array(self) }
    /// Takes any bytes.
    public init(bytes: [UInt8]) { self.init(bytes) }
}

extension ByteBuffer: ByteRepresentable {
    /// A copy of the readable bytes. The reader index stays.
    public var bytes: [UInt8] { Array(buffer: self) }
}
