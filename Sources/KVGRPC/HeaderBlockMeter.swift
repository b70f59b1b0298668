/// Follows a client's frames, and adds up those that bring one block of headers. nghttp2 keeps a header field until it
/// is whole, also in blocks that it ignores and tells nothing of.
struct HeaderBlockMeter {
    private static let prefaceBytes = 24
    /// Of a frame's header: its length and type, and what follows them.
    private static let (startBytes, restBytes) = (4, 5)
    private static let (headers, continuation): (Int, Int) = (1, 9)

    /// Until the next frame begins.
    private var skippedBytes = prefaceBytes
    private var start = (bits: 0, count: 0)
    private var blockBytes = 0

    /// - Returns: false = a block has more than `limit` bytes.
    mutating func follow(_ bytes: UnsafeRawBufferPointer, limit: Int) -> Bool {
        var place = skippedBytes
        while place < bytes.count {
            start = (start.bits << 8 | Int(bytes[place]), start.count + 1)
            place += 1
            guard start.count == Self.startBytes else { continue }
            let (length, type) = (start.bits >> 8, start.bits & 0xFF)
            start = (0, 0)
            place += Self.restBytes + length
            if type == Self.headers { blockBytes = length } else if type == Self.continuation { blockBytes += length }
            if blockBytes > limit { return false }
        }
        skippedBytes = place - bytes.count
        return true
    }
}
