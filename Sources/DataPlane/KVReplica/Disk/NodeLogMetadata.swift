package import KVDiskLog
package import KVShardMap

/// The names and the encoding of the metadata that a node keeps in its write-ahead log, beside the records.
package enum NodeLogMetadata {
    /// A value that keeps changing, to test a disk that has failed.
    package static let probe = "probe"
    /// See `DiskLabel`.
    package static let label = "label"
    /// See `CleanStop`.
    package static let cleanStop = "clean-stop"
    /// See `DiskClock`.
    static let clock = "clock"
    /// The number of shards, and whether keys have hash tags.
    static let routing = "routing"
    /// See `RegistryCopy`. The prefix is followed by a key of the registry.
    package static let generation = "generation"
    package static let registryPrefix = "registry/"
    /// See `CommitMarks`.
    package static let commits = "commits"
    /// Marks a directory with the writes that a recovery has left out. A restore repeats its deletes too.
    package static let savedWrites = "saved-writes"
    /// About how many records each shard has.
    package static let recordCounts = "record-counts"

    /// Returns an entry of the registry, as a node has saved it.
    package static func registryEntry(_ key: String, in notes: [String: [UInt8]]) -> (revision: UInt64, value: [UInt8])?
    {
        guard let bytes = notes[registryPrefix + key], let revision = numbers(Array(bytes.prefix(8))).first else {
            return nil
        }
        return (revision, Array(bytes.dropFirst(8)))
    }

    package static func bytes(_ numbers: [UInt64]) -> [UInt8] {
        numbers.map(\.littleEndian).withUnsafeBytes { Array($0) }
    }

    package static func numbers(_ bytes: [UInt8]) -> [UInt64] {
        bytes.withUnsafeBytes { bytes in
            stride(from: 0, to: bytes.count / 8 * 8, by: 8).map {
                UInt64(littleEndian: bytes.loadUnaligned(fromByteOffset: $0, as: UInt64.self))
            }
        }
    }
}

extension WriteAheadLog {
    /// Saves how keys map to shards, so that a reader of the write-ahead log can tell which records to discard when a
    /// shard is erased.
    package func note(_ routing: KeyRouting) {
        setNote(
            NodeLogMetadata.routing,
            to: NodeLogMetadata.bytes([UInt64(routing.shardCount), routing.hashTags ? 1 : 0])
        )
    }
}

extension LogReplay {
    /// How the write-ahead log's keys map to shards, or nil if the log has no routing note. Load the whole log first.
    package var routing: KeyRouting? { KeyRouting(notes: notes) }
}

extension KeyRouting {
    /// Returns nil unless the notes of a write-ahead log have the routing.
    package init?(notes: [String: [UInt8]]) {
        let numbers = NodeLogMetadata.numbers(notes[NodeLogMetadata.routing] ?? [])
        guard numbers.count == 2, numbers[0] > 0 else { return nil }
        self.init(shardCount: Int(clamping: numbers[0]), hashTags: numbers[1] != 0)
    }
}
