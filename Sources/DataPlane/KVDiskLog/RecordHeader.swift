import KVCore

/// The header before a record's key and value in a log file. It consists of four varints (see
/// docs/internals/write-ahead-log.md).
///
/// Neighbours in a frame mostly share the upper bits of their versions and deadlines, so these fields are stored XORed
/// with those of the previous header.
struct RecordHeader {
    enum Kind: UInt64 {
        case live = 0
        case deleted = 1
        /// A metadata note of the log. The key is its name, and the version is its sequence number.
        case note = 2
        /// A new deadline for an existing value, or a change of a shard's state (see `LogEntry`).
        case control = 3
    }

    var version = Version.none
    var deadline: UInt64 = 0
    var kind = Kind.live
    var keyBytes = 0
    var valueBytes = 0

    /// The maximum encoded size: two lengths of 5 bytes and two numbers of 10 bytes, rounded up.
    private static let maxBytes = 32

    /// The room that the record needs in a frame. A multiple of 8, so the frame's padding fits too.
    var maxRecordBytes: Int { Self.maxBytes + (keyBytes + valueBytes + 7) & ~7 }

    /// Encodes the header, and returns the address after it, where the key goes.
    @inline(__always)
    func write(to start: UnsafeMutableRawPointer, after previous: RecordHeader) -> UnsafeMutableRawPointer {
        var next = start
        next.put(varint: UInt64(keyBytes) << 2 | kind.rawValue)
        next.put(varint: UInt64(valueBytes))
        next.put(varint: version.rawValue ^ previous.version.rawValue)
        next.put(varint: deadline ^ previous.deadline)
        return next
    }
}

extension RecordHeader {
    @inline(always)
    init(_ record: LogRecord) {
        self.init(
            version: record.version,
            deadline: record.deadline,
            kind: record.kind == .live ? .live : .deleted,
            keyBytes: record.key.count,
            valueBytes: record.value.count
        )
    }

    /// Decodes and consumes a header at the start of `bytes`. Returns nil if the record is truncated.
    @inline(__always)
    init?(taking bytes: inout UnsafeRawBufferPointer, after previous: RecordHeader) {
        guard let first = bytes.takeVarint(), let value = bytes.takeVarint(), let version = bytes.takeVarint(),
            let deadline = bytes.takeVarint(), let kind = Kind(rawValue: first & 3),
            value <= bytes.count, first >> 2 <= UInt64(bytes.count) - value
        else { return nil }
        self.init(
            version: Version(rawValue: version ^ previous.version.rawValue),
            deadline: deadline ^ previous.deadline,
            kind: kind,
            keyBytes: Int(first >> 2),
            valueBytes: Int(value)
        )
    }
}

extension UnsafeMutableRawPointer {
    @inline(__always)
    fileprivate mutating func put(varint number: UInt64) {
        var rest = number
        while rest >= 0x80 {
            storeBytes(of: UInt8(truncatingIfNeeded: rest) | 0x80, as: UInt8.self)
            rest >>= 7
            self += 1
        }
        storeBytes(of: UInt8(truncatingIfNeeded: rest), as: UInt8.self)
        self += 1
    }
}

extension UnsafeRawBufferPointer {
    /// Removes the first bytes, and returns them.
    @inline(__always)
    mutating func take(_ count: Int) -> Self {
        defer { self = Self(rebasing: self[count...]) }
        return Self(rebasing: self[..<count])
    }

    @inline(__always)
    fileprivate mutating func takeVarint() -> UInt64? {
        var number: UInt64 = 0
        for index in 0..<Swift.min(count, 10) {
            number |= UInt64(self[index] & 0x7f) &<< UInt64(truncatingIfNeeded: 7 &* index)
            if self[index] >= 0x80 { continue }
            _ = take(index &+ 1)
            return number
        }
        return nil
    }
}
