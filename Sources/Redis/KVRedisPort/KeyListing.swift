internal import KVRedisCommands
internal import KVWire

/// Collects the reply of KEYS page by page. No operation on it takes time in proportion to the number of keys, so that
/// millions of them do not hold up the event loop.
final class KeyListing {
    /// A keyed hash of 128 bits, which stands for a key. Unlike a copy of the key, it costs nothing to free.
    private struct Fingerprint: Hashable {
        let first: Int
        let second: Int

        init(_ key: [UInt8]) {
            var hasher = Hasher()
            key.withUnsafeBytes { hasher.combine(bytes: $0) }
            var other = hasher
            other.combine(1 as UInt8)
            first = hasher.finalize()
            second = other.finalize()
        }
    }

    /// The memory of a fingerprint in a set that has just grown.
    private static let fingerprintBytes = 48

    /// The keys so far, because a scan repeats some after a failover. A set copies all its elements when it grows, so
    /// there are many small ones.
    private var seen = [Set<Fingerprint>](repeating: [], count: 256)
    private let writer = ReplyWriter(OutputBuffer(capacity: OutputBuffer.sessionBytes), resp3: false)
    private(set) var count = 0
    /// The keys as bulk strings, in one piece for each page.
    private(set) var pieces: [[UInt8]] = []
    private(set) var heldBytes = 0

    func add(_ keys: [[UInt8]]) {
        for key in keys {
            let fingerprint = Fingerprint(key)
            guard seen[fingerprint.first & 255].insert(fingerprint).inserted else { continue }
            writer.bulk(key)
            count += 1
            heldBytes += Self.fingerprintBytes
        }
        guard writer.output.count > 0 else { return }
        pieces.append(Array(writer.output.bytes))
        heldBytes += writer.output.count
        writer.output.clear()
    }
}

/// The unsent part of a reply that is too long to be copied in one turn.
struct LongReply {
    /// About how many bytes are sent in a turn.
    private static let turnBytes = 256 << 10

    /// The next piece is the last.
    private var pieces: [[UInt8]] = []
    private(set) var heldBytes = 0

    init() {}

    init(_ pieces: [[UInt8]]) {
        self.pieces = pieces.reversed()
        heldBytes = pieces.reduce(0) { $0 + $1.count }
    }

    var isEmpty: Bool { heldBytes == 0 }

    /// Moves one turn's share to `output`.
    mutating func write(to output: OutputBuffer) {
        let end = output.count + Self.turnBytes
        while output.count < end, let piece = pieces.popLast() {
            piece.withUnsafeBytes(output.append)
            heldBytes -= piece.count
        }
    }
}
