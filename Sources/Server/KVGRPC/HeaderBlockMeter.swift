/// Measures each header block in a client's HTTP/2 frames, so that its size can be limited. nghttp2's callbacks are not
/// enough for that: it buffers a header field until the field is complete, even in blocks for which it makes no
/// callback.
struct HeaderBlockMeter {
    private static let prefaceBytes = 24
    /// The two parts of a frame header: 4 bytes of length and type, and 5 bytes of flags and stream id.
    private static let startBytes = 4
    private static let restBytes = 5
    private static let headers: Int = 1
    private static let continuation: Int = 9

    /// The number of bytes to skip before the next frame begins.
    private var skippedBytes = prefaceBytes
    private var start = (bits: 0, count: 0)
    private var blockBytes = 0

    /// Scans the next bytes from the client.
    /// - Returns: false if a block has more than `limit` bytes.
    mutating func follow(_ bytes: UnsafeRawBufferPointer, limit: Int) -> Bool {
        var place = skippedBytes
        while place < bytes.count {
            start = (start.bits << 8 | Int(bytes[place]), start.count + 1)
            place += 1
            guard start.count == Self.startBytes else { continue }
            let length = start.bits >> 8
            let type = start.bits & 0xFF
            start = (0, 0)
            place += Self.restBytes + length
            if type == Self.headers { blockBytes = length } else if type == Self.continuation { blockBytes += length }
            if blockBytes > limit { return false }
        }
        skippedBytes = place - bytes.count
        return true
    }
}
