package import KVCore

/// A record on its way to the log or back. It borrows its bytes: they are valid during the call that it is passed to.
package struct LogRecord {
    /// At most 2^30 bytes.
    package var key: UnsafeRawBufferPointer
    /// At most 2^30 bytes; empty for tombstones.
    package var value: UnsafeRawBufferPointer
    package var version: Version
    /// In milliseconds since 1970; 0 = never, and for tombstones.
    package var deadline: UInt64
    package var kind: RecordKind

    package init(
        key: UnsafeRawBufferPointer,
        value: UnsafeRawBufferPointer,
        version: Version,
        deadline: UInt64,
        kind: RecordKind
    ) {
        self.key = key
        self.value = value
        self.version = version
        self.deadline = deadline
        self.kind = kind
    }
}

/// Numbers in files have their least significant byte first.
extension UnsafeRawPointer {
    func word(at offset: Int) -> UInt64 { UInt64(littleEndian: loadUnaligned(fromByteOffset: offset, as: UInt64.self)) }
    func half(at offset: Int) -> UInt32 { UInt32(littleEndian: loadUnaligned(fromByteOffset: offset, as: UInt32.self)) }
}

extension UnsafeMutableRawPointer {
    func set(_ word: UInt64, at offset: Int) {
        storeBytes(of: word.littleEndian, toByteOffset: offset, as: UInt64.self)
    }

    func set(_ half: UInt32, at offset: Int) {
        storeBytes(of: half.littleEndian, toByteOffset: offset, as: UInt32.self)
    }
}
