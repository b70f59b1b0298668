internal import KVRedisCommands
internal import KVWire

/// Collects the reply of KEYS page by page. No operation on it takes time in proportion to the number of keys, so that
/// millions of them do not hold up the event loop.
final class KeyListing {
    /// A keyed hash of 128 bits, which stands for a key. Unlike a copy of the key, it costs nothing to free.
    private struct Fingerprint: Hashable {
        let first: Int
        let second: Int

        init(_ key: Bytes) {
            var hasher = Hasher()
            hasher.combine(bytes: key)
            var other = hasher
            other.combine(1 as UInt8)
            first = hasher.finalize()
            second = other.finalize()
        }
    }

    /// The memory of a fingerprint in a set that has just grown.
    private static let fingerprintBytes = 48

    /// The keys of the checked pages. A set copies all its elements when it grows, so there are many small ones.
    private lazy var seen = [Set<Fingerprint>](repeating: [], count: 256)
    private var pages: [EncodedKeys] = []
    /// How many of the `pages` have lost their repeated keys. It is nil unless the scan may have repeated some, as it
    /// does after a failover.
    private var checkedCount: Int?
    private(set) var count = 0
    private(set) var heldBytes = 0

    /// The keys as bulk strings, in one piece for each page.
    var pieces: [[UInt8]] { pages.map(\.bytes) }

    func add(_ page: KeyPage) {
        if page.mayRepeat, !pages.isEmpty, checkedCount == nil { checkedCount = 0 }
        guard page.keys.count > 0 else { return }
        pages.append(page.keys)
        count += page.keys.count
        heldBytes += page.keys.bytes.count
    }

    /// Removes the repeated keys of one more page. Returns false if no page can have any.
    func checkNextPage() -> Bool {
        guard let index = checkedCount, index < pages.count else { return false }
        let found = pages[index]
        let distinct = found.filter { key in
            let fingerprint = Fingerprint(key)
            return seen[fingerprint.first & 255].insert(fingerprint).inserted
        }
        pages[index] = distinct
        checkedCount = index + 1
        count -= found.count - distinct.count
        heldBytes += distinct.count * Self.fingerprintBytes - (found.bytes.count - distinct.bytes.count)
        return true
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
