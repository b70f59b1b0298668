import CLinux

/// A batch of log records in its on-disk format: a header, then the records.
///
/// One thread at a time uses a frame: the one that appends, then the one that writes.
final class LogFrame: @unchecked Sendable {
    /// The appender that filled the frame, or nil for a frame of the log's own metadata. The appender outlives the
    /// frame.
    unowned let owner: LogAppender?
    private let bytes: UnsafeMutableRawBufferPointer
    private struct Content {
        var end = LogFrameHeader.size
        var last = RecordHeader()
        var shards = ShardMask.empty
    }
    private var content = Content()

    init(capacity: Int, owner: LogAppender?) {
        self.owner = owner
        bytes = .allocate(byteCount: capacity, alignment: 8)
    }

    deinit { bytes.deallocate() }

    /// The frame's size in bytes, padded so that the next frame begins at a multiple of 8.
    var size: Int { (content.end + 7) & ~7 }
    var capacity: Int { bytes.count }
    var shards: ShardMask { content.shards }

    /// Records that the frame has an entry of this shard, or of an unknown one.
    @inline(always)
    func include(_ shard: Int?) { content.shards.insert(shard) }

    /// Appends a record. Returns false if it does not fit.
    @discardableResult @inline(always)
    func append(_ header: RecordHeader, key: UnsafeRawBufferPointer, value: UnsafeRawBufferPointer) -> Bool {
        guard bytes.count - size >= header.maxRecordBytes else { return false }
        let start = bytes.baseAddress!
        let target = header.write(to: start + content.end, after: content.last)
        if let source = key.baseAddress { target.copyMemory(from: source, byteCount: key.count) }
        if let source = value.baseAddress { (target + key.count).copyMemory(from: source, byteCount: value.count) }
        content.end = (target - start) + key.count + value.count
        content.last = header
        return true
    }

    /// Fills in the header for this position in a file, and returns the bytes to write. `LogFrameHeader` explains the
    /// parameters.
    func placed(at position: Int, flushed: Int, in id: UInt64) -> UnsafeRawBufferPointer {
        bytes[content.end..<size].initializeMemory(as: UInt8.self, repeating: 0)
        let header = LogFrameHeader(
            payloadBytes: content.end - LogFrameHeader.size,
            position: position,
            flushed: flushed,
            payloadChecksum: linux_crc32c(
                0,
                bytes.baseAddress! + LogFrameHeader.size,
                content.end - LogFrameHeader.size
            ),
            shards: content.shards
        )
        header.write(to: bytes.baseAddress!, in: id)
        return UnsafeRawBufferPointer(rebasing: bytes[..<size])
    }

    /// Empties the frame for reuse.
    func reset() { content = Content() }
}

/// The 64-byte header that precedes the records of a frame.
struct LogFrameHeader {
    var payloadBytes: Int
    /// The offset of the frame in its file, in bytes.
    var position: Int
    /// The offset up to which the file had been flushed when this frame was written.
    var flushed: Int
    var payloadChecksum: UInt32
    var shards: ShardMask

    static let size = 64
    private static let magic: UInt32 = 0x6d72_664b  // "Kfrm"
    private static let polynomial: UInt32 = 0x82f6_3b78  // CRC-32C

    var frameBytes: Int { Self.size + (payloadBytes + 7) & ~7 }

    init(payloadBytes: Int, position: Int, flushed: Int, payloadChecksum: UInt32, shards: ShardMask) {
        self.payloadBytes = payloadBytes
        self.position = position
        self.flushed = flushed
        self.payloadChecksum = payloadChecksum
        self.shards = shards
    }

    /// Parses 64 bytes. Returns nil unless they are a valid header for this position of the file with this `id`.
    init?(_ bytes: UnsafeRawPointer, at position: Int, in id: UInt64) {
        guard bytes.half(at: 0) == Self.magic, bytes.word(at: 8) == UInt64(position),
            bytes.half(at: 60) == Self.checksum(bytes, in: id)
        else { return nil }
        payloadBytes = Int(bytes.half(at: 4))
        self.position = position
        flushed = Int(truncatingIfNeeded: bytes.word(at: 16))
        payloadChecksum = bytes.half(at: 24)
        shards = ShardMask(bytes + 28)
    }

    /// Parses a header of which exactly one bit is wrong.
    init?(correcting bytes: UnsafeRawBufferPointer, at position: Int, in id: UInt64) {
        guard (bytes.baseAddress!.half(at: 0) ^ Self.magic).nonzeroBitCount <= 1 else { return nil }
        for bit in 0..<8 * Self.size {
            var copy = Array(bytes)
            copy[bit / 8] ^= 1 << (bit % 8)
            guard let header = copy.withUnsafeBytes({ Self($0.baseAddress!, at: position, in: id) }) else { continue }
            self = header
            return
        }
        return nil
    }

    /// The offset of the byte in which one flipped bit would explain a wrong checksum of the records, if there is one.
    func flippedByte(in payload: UnsafeRawBufferPointer) -> Int? {
        // A CRC is linear: what a flipped bit does to it depends only on the distance of that bit from the end.
        let difference = linux_crc32c(0, payload.baseAddress, payload.count) ^ payloadChecksum
        var effect = UInt32(1)
        var bit = 8 * payload.count
        while bit > 0 {
            effect = effect >> 1 ^ (effect & 1) * Self.polynomial
            bit -= 1
            if effect == difference { return bit / 8 }
        }
        return nil
    }

    /// - Parameter id: the random id of the frame's file (`LogSegmentHeader.id`).
    func write(to bytes: UnsafeMutableRawPointer, in id: UInt64) {
        bytes.set(Self.magic, at: 0)
        bytes.set(UInt32(payloadBytes), at: 4)
        bytes.set(UInt64(position), at: 8)
        bytes.set(UInt64(flushed), at: 16)
        bytes.set(payloadChecksum, at: 24)
        shards.write(to: bytes + 28)
        bytes.set(Self.checksum(bytes, in: id), at: 60)
    }

    private static func checksum(_ bytes: UnsafeRawPointer, in id: UInt64) -> UInt32 {
        let seed = withUnsafeBytes(of: id.littleEndian) { linux_crc32c(0, $0.baseAddress, $0.count) }
        return linux_crc32c(seed, bytes, 60)
    }
}
