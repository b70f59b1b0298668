import KVCore
import KVDiskLog
import KVOperations
import KVRedisKeys
import KVReplica
import KVShardMap

/// Reads the records of a set of data directories and backups, for `shardkv restore` and `export`.
struct RecordArchive: Sendable {
    struct Record: Sendable {
        var key: [UInt8]
        var value: [UInt8]
        /// The expiry time in milliseconds since 1970, or 0 if the value never expires.
        var deadline: UInt64
        var version = Version.none
        /// Whether the value is a large Redis collection, joined from its pages into the form of a small one.
        var isJoined = false
        /// Whether the record is a tombstone.
        var isDeleted = false
        /// Whether the record is to be written although clients of its Redis database cannot see it.
        var isStranded = false
        /// What a repair has decided about the record.
        var repairAction: RepairJoin.Action?

        /// The record's approximate size on the wire and in memory.
        var bytes: Int { key.count + value.count + 128 }

        /// - Parameter now: the time in milliseconds since 1970.
        func hasExpired(at now: UInt64) -> Bool { deadline > 0 && deadline <= now }
    }

    /// The statistics from a first pass over all files.
    struct Survey: Sendable {
        var directories: [Directory] = []
        /// The clusters that the directories come from.
        var clusters: Set<String> = []
        var greatestVersion = Version.none
        /// Whether each key is known to appear only once, as in a single finished backup.
        var hasDistinctKeys = false
        /// Descriptions of any damage that has caused records to be missing.
        var faults: [String] = []
        /// The directories that are backups with a date.
        var backups: [(path: String, label: BackupLabel)] = []
        /// The Redis databases that have or had a selected key. Nil stands for the native keys.
        var selectedDatabases: Set<Int?> = []
        /// The large Redis collections that belong or belonged to a selected key.
        var selectedTrees: Set<TreeName> = []
        /// The size of the roots and pages of all large Redis collections.
        var pageBytes = 0
        var layouts = ArchivedLayouts()
        /// The newest settings of the Redis databases that a directory has, or nil.
        var databases: DatabaseSettings?
        /// The directories whose records are merged with another's by key, because no position orders the two.
        var unorderedPaths: [String] = []
        /// The sizes of the longest selected key and value, and of all records together, in any layout. Overwritten
        /// versions count.
        var maxKeyBytes = 0
        var maxValueBytes = 0
        var totalBytes = 0

        /// The number of records, including tombstones, TTL renewals and overwritten versions.
        var recordCount: Int { directories.reduce(0) { $0 + $1.recordCount } }
    }

    /// The survey of one directory. Its records are numbered from 0, in their order.
    struct Directory: Sendable {
        var recordCount = 0
        var routing: KeyRouting?
        /// Whether it has the writes that a recovery has left out, so that its deletes count as records too.
        var hasSavedWrites = false
        /// For each shard that was erased, the number of the first record that came afterwards.
        var erasures: [Int: Int] = [:]
        /// For each shard of which another directory has a better copy, the version up to which that one counts.
        var floors: [Int: Version] = [:]

        /// Whether a record belongs to a copy that was erased, or that another directory's copy replaces.
        func ignores(_ key: UnsafeRawBufferPointer, version: Version, number: Int) -> Bool {
            guard !erasures.isEmpty || !floors.isEmpty, let routing else { return false }
            let shard = routing.shard(of: key)
            if number < erasures[shard] ?? 0 { return true }
            guard let floor = floors[shard], version <= floor else { return false }
            // A later record may refer to the older pages of its large collection.
            return floor == CopyChoice.everything || TreeRecordKey(key) == nil
        }
    }

    /// The name of the metadata entry with which a finished backup declares that it has one valid record per key.
    static let distinctKeysNote = "distinct keys"

    let selection: KeySelection
    /// Is told of each large collection that is left out because it lacks pages. If it is nil, the last batch lists
    /// such collections.
    var onDamage: (@Sendable (String) -> Void)?
    /// The rounds that continue the only directory, which is a full backup.
    var incrementals: (chain: BackupChain, folder: IncrementalBackupFolder)?
    private let disks: [(path: String, disk: any Disk)]
    /// Whether a thread of its own reads the records, one batch ahead. Otherwise all are read at once.
    let readsAhead: Bool

    /// An archive that is small enough to be read at once.
    init(_ disk: any Disk, selecting selection: KeySelection) {
        self.selection = selection
        disks = [("the archive", disk)]
        readsAhead = false
    }

    /// Opens the directories, including the subdirectories in which a node has quarantined older copies of shards.
    init(_ directories: [String], selecting selection: KeySelection = KeySelection()) throws(CommandFailure) {
        self.selection = selection
        var disks: [(path: String, disk: any Disk)] = []
        // Strip a trailing slash, so that a subdirectory that the user also named is recognized below. A directory can
        // be opened only once.
        let named = directories.map { $0.count > 1 && $0.hasSuffix("/") ? String($0.dropLast()) : $0 }
        var paths = named[...]
        while let path = paths.popFirst() {
            do {
                let disk = try FileDisk(path: path, creates: false)
                disks.append((path, disk))
                _ = try LogReplay(disk: disk, identity: nil)
                let quarantine = try disk.names().filter { QuarantineName($0) != nil }.map { "\(path)/\($0)" }
                paths += quarantine.filter { !named.contains($0) }
            } catch { throw CommandFailure("\(path): \(error)") }
        }
        self.disks = disks
        readsAhead = true
    }

    /// Scans all records to collect statistics, without keeping the records in memory.
    func read() throws(CommandFailure) -> Survey {
        var survey = Survey()
        var choice = CopyChoice()
        for index in disks.indices {
            var directory = Directory()
            var copies = disks.count == 1 ? nil : try? CopyChoice.Directory(disks[index].path, on: disks[index].disk)
            // An eviction keeps the earlier records until a catch-up completes (docs/internals/write-ahead-log.md).
            var evictions: [Int: (number: Int, earlier: Int?)] = [:]
            let logReplay = try replay(index) { entry in
                survey.greatestVersion = max(survey.greatestVersion, entry.version)
                copies?.note(entry)
                switch entry {
                case .record(let record):
                    directory.recordCount += 1
                    let keyBytes = record.key.count + RestoreLayout.maxKeyGrowth
                    survey.totalBytes += ClusterCapacity.bytesOfRecord(key: keyBytes, value: record.value.count)
                    if TreeRecordKey(record.key) != nil { survey.pageBytes += record.key.count + record.value.count }
                    survey.layouts.note(key: record.key, value: record.kind == .live ? record.value : nil)
                    if selection.includes(record: record.key), case .key(let key) = RecordRole(ofRecord: record.key) {
                        survey.selectedDatabases.insert(key.database)
                        survey.maxKeyBytes = max(survey.maxKeyBytes, keyBytes)
                        survey.maxValueBytes = max(survey.maxValueBytes, record.value.count)
                        if key.database != nil, let tree = TreeName(ofHead: record.value, at: record.key) {
                            survey.selectedTrees.insert(tree)
                        }
                    }
                case .renewal: directory.recordCount += 1
                case .shard(let shard, .isErased):
                    evictions[shard] = (directory.recordCount, directory.erasures[shard])
                    directory.erasures[shard] = directory.recordCount
                case .shard(let shard, .isInconsistent(let version)):
                    if version.isNone { evictions[shard] = nil }
                    if let eviction = evictions[shard] { directory.erasures[shard] = eviction.earlier }
                case .shard(let shard, .isAt):
                    if let eviction = evictions.removeValue(forKey: shard) {
                        directory.erasures[shard] = eviction.number
                    }
                case .shard: break
                }
            }
            directory.routing = logReplay.routing
            directory.hasSavedWrites = logReplay.notes[NodeLogMetadata.savedWrites] != nil
            survey.directories.append(directory)
            survey.faults += logReplay.report.faults.map { "\(disks[index].path): \($0)" }
            if let label = BackupLabel(logReplay) { survey.backups.append((disks[index].path, label)) }
            survey.hasDistinctKeys =
                disks.count == 1 && logReplay.notes[Self.distinctKeysNote] != nil
                && incrementals?.chain.hasChanges != true
            survey.clusters.insert(logReplay.report.identity.cluster)
            let later = incrementals.flatMap { $0.chain.databaseSettings(in: $0.folder) }
            let own = DatabaseSettings(notes: logReplay.notes)
            // A change of the layout is a gap in the rounds, so only the full backup can tell it.
            if let own, BackupLabel(logReplay) != nil, disks.count == 1 { survey.layouts.declare(own.sharded) }
            survey.databases = [survey.databases, own, later].compactMap(\.self).max { $0.revision < $1.revision }
            if let copies { choice.add(copies, number: index, logReplay) }
        }
        choice.apply(to: &survey)
        if survey.directories.contains(where: { !$0.floors.isEmpty }) { survey.layouts = try layouts(survey) }
        return survey
    }

    /// The layouts according to the records that count.
    private func layouts(_ survey: Survey) throws(CommandFailure) -> ArchivedLayouts {
        var layouts = ArchivedLayouts()
        for index in disks.indices {
            try readAgain(index, survey) { entry, key, _ in
                guard case .record(let record) = entry else { return }
                layouts.note(key: key, value: record.kind == .live ? record.value : nil)
            }
        }
        return layouts
    }

    /// Passes `body` the records and TTL renewals of one directory with their numbers, unless it ignores them.
    func readAgain(
        _ index: Int,
        _ survey: Survey,
        _ body: (LogEntry, _ key: UnsafeRawBufferPointer, _ number: Int) -> Void
    ) throws(CommandFailure) {
        let directory = survey.directories[index]
        var count = 0
        let logReplay = try replay(index) { entry in
            let key: UnsafeRawBufferPointer
            switch entry {
            case .record(let record): key = record.key
            case .renewal(let renewal): key = renewal.key
            case .shard: return
            }
            if !directory.ignores(key, version: entry.version, number: count) { body(entry, key, count) }
            count += 1
        }
        guard count == directory.recordCount else {
            let fault = logReplay.report.faults.first.map { "\($0)" } ?? "the files have changed while they were read"
            throw CommandFailure("\(disks[index].path): \(fault)")
        }
    }

    private func replay(_ index: Int, _ body: (LogEntry) -> Void) throws(CommandFailure) -> LogReplay {
        do {
            let logReplay = try LogReplay(disk: disks[index].disk, identity: nil)
            while logReplay.loadNext(body) {}
            if let incrementals, let routing = logReplay.routing {
                try incrementals.chain.read(from: incrementals.folder, routing: routing) { body(.record($0)) }
            }
            return logReplay
        } catch { throw CommandFailure("\(disks[index].path): \(error)") }
    }
}

extension RecordArchive.Record {
    init(_ record: LogRecord, withValue: Bool = true) {
        self.init(key: Array(record.key), value: withValue ? Array(record.value) : [], deadline: record.deadline)
        version = record.version
        isDeleted = record.kind != .live
    }
}
