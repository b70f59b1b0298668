import KVWire

/// The type of a Redis value.
///
/// A typed value begins with the magic number `FF 52 44 53` and this byte. A string is stored plain, so that native
/// clients can use it, unless it begins with the magic number itself.
package enum ValueType: UInt8, CaseIterable, Sendable {
    case string, hash, set, list, zset

    package static var headerBytes: Int { 5 }
    private static var magic: UInt32 { RedisString.mark }

    /// The type for which TYPE replies with this name.
    package static func named(_ name: String) -> ValueType? { byName[name] }

    private static let byName = Dictionary(uniqueKeysWithValues: allCases.map { ("\($0)", $0) })

    /// Splits a stored value into its type and its content. A value without a valid header is a string.
    package static func split(_ value: Bytes) -> (type: ValueType, content: Bytes) {
        guard value.count >= headerBytes, hasMagic(value), let type = ValueType(rawValue: value[4]) else {
            return (.string, value)
        }
        return (type, value.part(headerBytes..<value.count))
    }

    static func hasMagic(_ value: Bytes) -> Bool { value.count >= 4 && value.loadUnaligned(as: UInt32.self) == magic }

    /// Builds a value of this type in a temporary buffer, and passes it to `body`. `fill` must write exactly
    /// `contentBytes` bytes of content.
    func withValue(contentBytes: Int, fill: (inout ValueWriter) -> Void, _ body: (Bytes) -> Void) {
        withUnsafeTemporaryAllocation(byteCount: Self.headerBytes + contentBytes, alignment: 1) { value in
            var writer = ValueWriter(position: value.baseAddress!)
            writer.write(Self.magic.littleEndian)
            writer.write(rawValue)
            fill(&writer)
            body(Bytes(value))
        }
    }
}

struct ValueWriter {
    fileprivate var position: UnsafeMutableRawPointer

    mutating func write(_ bytes: Bytes) {
        if let start = bytes.baseAddress { position.copyMemory(from: start, byteCount: bytes.count) }
        position += bytes.count
    }

    mutating func write(_ number: some FixedWidthInteger) {
        withUnsafeBytes(of: number.littleEndian) { write($0) }
    }

    mutating func writeWithLength(_ bytes: Bytes) {
        write(UInt32(bytes.count))
        write(bytes)
    }
}
