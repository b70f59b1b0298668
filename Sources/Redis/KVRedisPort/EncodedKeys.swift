internal import KVRedisCommands
internal import KVWire

/// Keys as the elements of a reply, so that none needs an array of its own.
struct EncodedKeys {
    private(set) var count = 0
    /// One bulk string for each key.
    private(set) var bytes: [UInt8] = []

    init() {}

    /// Collects the keys that `fill` passes to `add`.
    init(capacity: Int, _ fill: (_ add: (Bytes) -> Void) -> Void) {
        let writer = ReplyWriter(OutputBuffer(capacity: max(1, capacity)), resp3: false)
        var count = 0
        fill { key in
            writer.bulk(key)
            count += 1
        }
        self.count = count
        bytes = withExtendedLifetime(writer) { Array(writer.output.bytes) }
    }

    var decoded: [[UInt8]] {
        var keys: [[UInt8]] = []
        forEach { keys.append(Array($0)) }
        return keys
    }

    mutating func append(_ other: EncodedKeys) {
        count += other.count
        bytes += other.bytes
    }

    func filter(_ isIncluded: (Bytes) -> Bool) -> EncodedKeys {
        EncodedKeys(capacity: bytes.count) { add in
            forEach { if isIncluded($0) { add($0) } }
        }
    }

    private func forEach(_ visit: (Bytes) -> Void) {
        bytes.withUnsafeBytes { bytes in
            var reader = ReplyReader(bytes)
            while case .bulk(let key) = reader.next() { visit(key) }
        }
    }
}
