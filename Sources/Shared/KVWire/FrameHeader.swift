/// The 16-byte header that precedes every payload. Integers are little-endian. proto/PROTOCOL.md specifies the format.
///
/// ```
/// 0      4     5      6      8            12           16
/// length type  flags  code   request id   auxiliary    payload …
/// ```
@usableFromInline
package struct FrameHeader: Sendable, Hashable {
    /// The size of the payload in bytes, excluding this header.
    @usableFromInline package var payloadLength: UInt32
    /// The raw value of a `FrameType`.
    @usableFromInline package var type: UInt8
    /// A combination of `FrameFlags`.
    @usableFromInline package var flags: UInt8
    /// In a request, the method. In a response, the status (low byte) and the reason (high byte).
    @usableFromInline package var code: UInt16
    /// Matches a response or a cancellation to a request on the same connection.
    @usableFromInline package var requestID: UInt32
    /// In a request, the timeout in milliseconds, or 0 for none. In a response, the server's load (low 16 bits) and
    /// the retry-after delay in milliseconds (high 16 bits).
    @usableFromInline package var auxiliary: UInt32

    @inlinable package static var byteCount: Int { 16 }

    @inlinable
    package init(
        type: FrameType,
        flags: UInt8 = 0,
        code: UInt16 = 0,
        requestID: UInt32 = 0,
        auxiliary: UInt32 = 0,
        payloadLength: Int = 0
    ) {
        self.payloadLength = UInt32(truncatingIfNeeded: payloadLength)
        self.type = type.rawValue
        self.flags = flags
        self.code = code
        self.requestID = requestID
        self.auxiliary = auxiliary
    }

    /// Decodes a header from `bytes`, which must hold at least `byteCount` bytes.
    @inlinable
    package init(reading bytes: UnsafeRawPointer) {
        payloadLength = UInt32(littleEndian: bytes.loadUnaligned(as: UInt32.self))
        type = bytes.load(fromByteOffset: 4, as: UInt8.self)
        flags = bytes.load(fromByteOffset: 5, as: UInt8.self)
        code = UInt16(littleEndian: bytes.loadUnaligned(fromByteOffset: 6, as: UInt16.self))
        requestID = UInt32(littleEndian: bytes.loadUnaligned(fromByteOffset: 8, as: UInt32.self))
        auxiliary = UInt32(littleEndian: bytes.loadUnaligned(fromByteOffset: 12, as: UInt32.self))
    }

    /// Encodes the header into `bytes`, which must have room for `byteCount` bytes.
    @inlinable
    package func write(to bytes: UnsafeMutableRawPointer) {
        bytes.storeBytes(of: payloadLength.littleEndian, as: UInt32.self)
        bytes.storeBytes(of: type, toByteOffset: 4, as: UInt8.self)
        bytes.storeBytes(of: flags, toByteOffset: 5, as: UInt8.self)
        bytes.storeBytes(of: code.littleEndian, toByteOffset: 6, as: UInt16.self)
        bytes.storeBytes(of: requestID.littleEndian, toByteOffset: 8, as: UInt32.self)
        bytes.storeBytes(of: auxiliary.littleEndian, toByteOffset: 12, as: UInt32.self)
    }
}

/// The type of a frame. Receivers skip frames of unknown types.
@usableFromInline
package enum FrameType: UInt8, Sendable {
    case hello = 1
    case request = 2
    case response = 3
    case cancel = 4
    case ping = 5
    case goAway = 6
}

/// The bits of `FrameHeader.flags`. Unknown bits are ignored.
@usableFromInline
package enum FrameFlags {
    /// On a PING: the frame is the reply to a PING.
    @inlinable package static var acknowledgement: UInt8 { 1 }
    /// On a REQUEST: the node forwards the request to a replica of its shard, and retries it through a failover.
    @inlinable package static var routed: UInt8 { 2 }
}

/// The bytes that a client sends before the first frame: "ShardKV" in ASCII, followed by the protocol version.
package enum Preface {
    package static let version: UInt8 = 2
    package static let bytes: [UInt8] = Array("ShardKV".utf8) + [version]

    /// Returns the error message for a client that sent an invalid preface.
    package static func complaint(about received: UnsafeRawBufferPointer) -> String {
        guard received.count >= bytes.count, received.starts(with: bytes.dropLast()) else {
            return "expected the ShardKV preface, version \(version)"
        }
        let clientVersion = received[bytes.count - 1]
        return "the client speaks protocol version \(clientVersion), and this server only version \(version)"
    }
}
