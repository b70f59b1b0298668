import KVMetadata
import KVRedisKeys
import KVWire

/// Estimates memory use by key prefix, from a sample of the records. Shards are sampled one at a time.
///
/// It samples one key for every *stride* bytes of records, so a record's chance of being sampled is proportional to its
/// size. To bound its own memory, it doubles the stride when it has too many samples, and drops those that the longer
/// stride would have skipped.
struct PrefixSizes {
    /// The approximate number of keys sampled across all shards.
    private static let sampleCount = 4096
    /// The maximum number of prefixes that are counted for one key, and that are reported in one answer.
    private static let maxDepth = 6
    private static let maxRows = 200

    private let totalBytes: Int
    private var sizes: [ArraySlice<UInt8>: Double] = [:]

    /// The number of records seen so far in the current shard.
    private(set) var shardRecordCount = 0
    private var shardBytes = 0
    /// The sampled keys, each with its record's range within the bytes seen so far in the shard.
    private var samples: [(key: [UInt8], bytes: Range<Int>)] = []
    /// The stride is 2 to this power.
    private var strideBits = 0

    /// - Parameter totalBytes: the size of the records of all shards.
    init(totalBytes: Int) { self.totalBytes = totalBytes }

    /// Counts a record. `wholeShardBytes` is the size of the entire current shard, including records that are not
    /// visited.
    mutating func add(_ key: UnsafeRawBufferPointer, bytes: Int, wholeShardBytes: Int) {
        let range = shardBytes..<shardBytes + bytes
        shardBytes = range.upperBound
        shardRecordCount += 1
        guard Self.strides(in: range, strideBits) > 0 else { return }
        let start = UnsafeRawBufferPointer(rebasing: key.prefix(RequestSamples.keyBytes))
        // The slots of a sharded database count together.
        let name = DatabaseTag(of: start).map { RedisPartition(whole: $0.database).tag + start[$0.count...] }
        samples.append((name ?? Array(start), range))
        while samples.count > max(4, Self.sampleCount * wholeShardBytes / totalBytes) {
            strideBits += 1
            samples.removeAll { [strideBits] in Self.strides(in: $0.bytes, strideBits) == 0 }
        }
    }

    /// Finishes the current shard, and extrapolates from the records seen to its total `recordCount`.
    mutating func endShard(recordCount: Int) {
        for (key, range) in samples {
            let share = Double(Self.strides(in: range, strideBits)) / Double(shardBytes >> strideBits)
            let bytes = share * Double(shardBytes) * Double(recordCount) / Double(shardRecordCount)
            for end in Self.prefixLengths(of: key).prefix(Self.maxDepth) { sizes[key[..<end], default: 0] += bytes }
        }
        samples = []
        shardRecordCount = 0
        shardBytes = 0
        strideBits = 0
    }

    /// How many strides end in a range of bytes.
    private static func strides(in range: Range<Int>, _ bits: Int) -> Int {
        range.upperBound >> bits - range.lowerBound >> bits
    }

    /// Returns the lengths of the key's prefixes. A prefix ends after punctuation, as `user:` does, or where a word
    /// meets a number, as in `user17`. The whole key counts too, because one value may be large.
    static func prefixLengths(of key: [UInt8]) -> [Int] {
        var lengths = [Int]()
        var letterCount = 0
        for (index, byte) in key.enumerated() {
            let isDigit = byte &- 0x30 < 10
            let isLetter = (byte | 0x20) &- 0x61 < 26 || byte >= 0x80
            if isDigit, letterCount >= 3 { lengths.append(index) }
            if !isDigit && !isLetter || index == key.count - 1 { lengths.append(index + 1) }
            letterCount = isLetter ? letterCount + 1 : 0
        }
        // A Redis database comes first, and then the prefixes of the key's own name, or the kind of another record.
        guard let tag = key.withUnsafeBytes({ DatabaseTag(of: $0) }), key.count >= tag.count + 2 else { return lengths }
        return [tag.count]
            + (key[tag.count] == UInt8(ascii: ":") ? lengths.filter { $0 > tag.count + 1 } : [tag.count + 2])
    }

    /// The prefixes that take at least 0.25 % of the memory, largest first.
    var largest: [GetTopResponse.Prefix] {
        sizes.filter { $0.value >= Double(totalBytes) / 400 }.sorted { $0.value > $1.value }.prefix(Self.maxRows).map {
            GetTopResponse.Prefix(prefix: Array($0.key), bytes: UInt64($0.value))
        }
    }
}
