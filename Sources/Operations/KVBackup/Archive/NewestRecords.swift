import KVCore
import KVDiskLog
import KVOperations

/// Finds the newest record of each key in an archive, in one pass over its files and with bounded memory (rule B5 of
/// docs/internals/change-capture.md). Within a directory, a key's last record wins. Between directories, the greatest
/// version wins.
///
/// A record's *ordinal* is its position among the records of all directories, counted from 0.
struct NewestRecords {
    /// A record, with the TTL renewals that followed it.
    struct State: BitwiseCopyable {
        var version: Version
        var deadline: UInt64
        fileprivate var ordinal: Int
        fileprivate var directory: Int32
        fileprivate var isLive: Bool

        /// Whether this state supersedes `other`. At equal versions, a tombstone supersedes a value.
        fileprivate func isAbove(_ other: State) -> Bool {
            version > other.version || version == other.version && !isLive
        }
    }

    private struct Change: BitwiseCopyable {
        let key: KeyDigest
        /// For a TTL renewal, the version that it renews. For a record it is `.none`.
        let renewed: Version
        let state: State
    }

    /// The default number of records in a bucket, which need about 50 MiB while the bucket is processed.
    static let bucketSize = 400_000

    private let bucketSize: Int
    /// Partitioned by ranges of ordinals.
    private let winners: SpillBuckets<State>
    private var loadedBucket: Int?
    private var loaded: [State?] = []

    /// - Throws: if the archive cannot be read, or there is no space for temporary files.
    init(
        of archive: RecordArchive,
        _ survey: RecordArchive.Survey,
        bucketSize: Int,
        where isChosen: (UnsafeRawBufferPointer) -> Bool
    ) throws(CommandFailure) {
        let count = survey.recordCount / bucketSize + 1
        let changes = SpillBuckets<Change>(count: count, memoryBytes: 64 * bucketSize)
        var first = 0
        for index in survey.directories.indices {
            try archive.readAgain(index, survey) { entry, key, number in
                guard isChosen(key) else { return }
                var state = State(
                    version: entry.version,
                    deadline: 0,
                    ordinal: first + number,
                    directory: Int32(index),
                    isLive: true
                )
                var renewed = Version.none
                if case .record(let record) = entry {
                    state.deadline = record.deadline
                    state.isLive = record.kind == .live
                } else if case .renewal(let renewal) = entry {
                    state.deadline = renewal.deadline
                    renewed = renewal.previous
                }
                let digest = KeyDigest(key)
                changes.append(Change(key: digest, renewed: renewed, state: state), to: digest.bucket(of: count))
            }
            first += survey.directories[index].recordCount
        }
        self.bucketSize = bucketSize
        winners = SpillBuckets(count: count, memoryBytes: 64 * bucketSize)
        for bucket in 0..<count {
            for state in try Self.merge(bucket, of: changes).values {
                winners.append(state, to: state.ordinal / bucketSize)
            }
        }
    }

    /// Returns the state of a record, or nil unless it is its key's newest one. Ordinals must not decrease.
    /// - Throws: if the temporary file has failed.
    mutating func state(at ordinal: Int) throws(CommandFailure) -> State? {
        let size = bucketSize
        if loadedBucket != ordinal / size {
            var states: [State?] = []
            try winners.drain(ordinal / size) { state, _ in
                let index = state.ordinal % size
                states += repeatElement(nil, count: max(0, index + 1 - states.count))
                states[index] = state
            }
            loaded = states
            loadedBucket = ordinal / size
        }
        return ordinal % size < loaded.count ? loaded[ordinal % size] : nil
    }

    private static func merge(_ bucket: Int, of changes: SpillBuckets<Change>) throws(CommandFailure) -> [KeyDigest:
        State]
    {
        var newest: [KeyDigest: State] = [:]
        var states: [KeyDigest: State] = [:]
        var directory: Int32 = 0
        func finishDirectory() {
            if newest.isEmpty { newest = states } else { newest.merge(states) { $1.isAbove($0) ? $1 : $0 } }
            states = [:]
        }
        try changes.drain(bucket) { change, _ in
            if change.state.directory != directory { finishDirectory() }
            directory = change.state.directory
            if change.renewed.isNone {
                states[change.key] = change.state
            } else if states[change.key]?.version == change.renewed {
                states[change.key]?.version = change.state.version
                states[change.key]?.deadline = change.state.deadline
            }
        }
        finishDirectory()
        return newest
    }
}
