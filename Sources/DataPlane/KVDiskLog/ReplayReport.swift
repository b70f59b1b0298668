/// Data that is missing from a data directory.
package enum LogDataLoss: Sendable, Hashable, CustomStringConvertible {
    /// An earlier process found a file damaged or missing, and exited before a checkpoint replaced it.
    case earlierDamage
    /// `shardkv backup` failed, or was interrupted.
    case unfinishedBackup
    /// A file that the manifest lists could not be read.
    case unreadable(DiskError)
    case damaged(file: String, bytes: Range<Int>)
    /// The file that was being written is shorter than its preallocated size.
    case truncated(file: String, bytes: Int)

    /// The name of the file that is damaged but still there.
    var file: String? {
        switch self {
        case .damaged(let name, _), .truncated(let name, _): name
        case .earlierDamage, .unfinishedBackup, .unreadable: nil
        }
    }

    package var description: String {
        switch self {
        case .earlierDamage: "a file was damaged or missing when the node last ran"
        case .unfinishedBackup: "the backup was not finished"
        case .unreadable(let error): "\(error)"
        case .damaged(let name, let bytes):
            "\(name): damaged from byte \(bytes.lowerBound) to \(bytes.upperBound)"
        case .truncated(let name, let bytes): "\(name): truncated at byte \(bytes)"
        }
    }
}

extension LogIdentity {
    /// The node name that identifies a directory as a backup.
    package static let backupNode = "(backup)"
}

/// The result of reading a data directory: its owner, its files and any damage.
package struct ReplayReport: Sendable {
    package struct File: Sendable {
        package var name: String
        package var records: Int
        /// How many of the records are tombstones.
        package var tombstones: Int
        /// The length of the file's valid part, in bytes.
        package var bytes: Int
    }

    package var identity: LogIdentity
    package var files: [File] = []
    /// The losses of data that had been flushed. The list is empty if the directory is intact.
    package var faults: [LogDataLoss] = []
    /// The shards that the faults can have touched. The entries of all others are complete.
    package var damagedShards = ShardMask.empty
    /// Whether the log was closed cleanly. If not, the last second of writes may be missing.
    package var wasClosed: Bool

    /// The error of a read that may succeed at another time, if there was one.
    package var readError: DiskError? {
        for case .unreadable(let error) in faults { return error }
        return nil
    }

    /// Whether the directory holds everything that the node had in memory when it exited. It is false for a new
    /// directory.
    package var hasEverything: Bool { wasClosed && faults.isEmpty }
}

/// Why a data directory cannot be loaded.
package enum LogError: Error, Hashable, CustomStringConvertible {
    case disk(DiskError)
    /// The directory is empty, and no identity was given to initialise it with.
    case noData
    /// The system ran out of memory while the records were loaded.
    case noMemory
    /// The values do not fit into the node's memory for records.
    case overLimit(bytes: Int)
    /// Both copies of the manifest are damaged or missing, but there are records.
    case noManifest
    case otherFormat(Int)
    case otherOwner(found: LogIdentity, expected: LogIdentity)

    /// The advice for a data directory that its node cannot use, and that may still have the last copy of a shard.
    package static let howToBeginAnew =
        "rename the directory, so that the node copies its shards from others; keep it until shardkv status is ready, "
        + "because it may have the last copy"

    package var description: String {
        switch self {
        case .disk(let error): "\(error)"
        case .noData: "the directory holds no ShardKV data"
        case .noMemory: "the system has no memory for its records: raise the limits of the process (ulimit -v)"
        case .overLimit(let bytes):
            "its records need more memory than the server may use for them (limit \(bytes) bytes): raise --max-memory"
        case .noManifest:
            """
            the files \(Manifest.names.joined(separator: " and ")) are damaged or missing, and without them no record can be \
            trusted: \(Self.howToBeginAnew)
            """
        case .otherFormat(let format):
            """
            the data has format \(format); this release reads format \
            \(DataFormat.supported.map(String.init).joined(separator: " or ")): use the release that wrote it
            """
        case .otherOwner(let found, let expected) where found.node == expected.node:
            """
            the data belongs to cluster \(found.cluster), not to cluster \(expected.cluster): specify that cluster's \
            --registry; if that registry is lost, specify an empty one, and run shardkv registry rebuild
            """
        case .otherOwner(let found, let expected):
            """
            the data belongs to node \(found.node) of cluster \(found.cluster), not to node \(expected.node) of \
            cluster \(expected.cluster): give each node its own directory
            """
        }
    }
}
