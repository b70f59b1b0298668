import KVCore
package import KVDiskLog
import KVMembership
import KVMetadata
import KVRedisKeys
import KVReplica
import KVShardMap
import KVStatus
import KVStorage
import KVWire
import Synchronization

/// The folder in which a node quarantines a shard's old data if it contains writes that were lost in a recovery.
/// Each such copy is a directory in the format of a backup.
package protocol QuarantineFolder: Sendable {
    /// The folder's path, for messages.
    var path: String { get }

    func names() throws(DiskError) -> [String]

    /// Opens a directory of the folder. Creates it if it is missing.
    func open(_ name: String) throws(DiskError) -> any Disk

    func rename(_ name: String, to newName: String) throws(DiskError)
}

/// Saves a kept copy as a backup, so that an operator can restore writes that the shard lost in a recovery (rule R16 of
/// docs/internals/replication.md). A kept copy is the data that remains on a node after its replica was dropped.
final class QuarantineWriter: Sendable {
    private typealias Delete = (key: [UInt8], version: Version)

    private struct Work {
        var queue: [QuarantineName] = []
        /// Why the last attempt failed, and when the next one may start.
        var failure: (reason: String, retryAt: MonotonicTime)?
        /// The copies in the folder. The folder is listed periodically, because the operator may remove copies.
        var names: [QuarantineName] = []
        var listAt = MonotonicTime.zero
        /// The deletes in the write-ahead log that the queued directories will get.
        var deletes: [QuarantineName: [Delete]] = [:]
    }

    private static let retryMilliseconds: UInt64 = 5000
    private static let listMilliseconds: UInt64 = 1000
    private static let flushBytes = 4 << 20

    private let node: NodeContext
    private let replicas: LocalReplicas
    private let folder: (any QuarantineFolder)?
    private let work = Mutex(Work())

    init(_ node: NodeContext, replicas: LocalReplicas, folder: (any QuarantineFolder)?) {
        self.node = node
        self.replicas = replicas
        self.folder = node.log == nil ? nil : folder
    }

    /// Queues a kept copy for `writeNext`.
    /// - Returns: false if nothing will be written, because the copy is empty or the node has no disk.
    func enqueue(_ name: QuarantineName) -> Bool {
        guard let copy = replicas.keptCopy(of: name.shard) else { return false }
        let count = copy.records.statistics.liveCount
        guard count > 0 || copy.diskCopy != nil || name.after != nil else { return false }
        guard folder != nil else {
            if name.after == nil { node.report(.quarantine(shard: name.shard, records: count, path: nil)) }
            return false
        }
        work.withLock { $0.queue.append(name) }
        return true
    }

    var isIdle: Bool { work.withLock { $0.queue.isEmpty } }

    /// Writes the next queued copy, and blocks on the disk meanwhile.
    /// - Returns: the copy's shard, and whether the copy had no change to save; nil if no copy was due or the write
    ///   failed.
    func writeNext() -> (shard: Int, isEmpty: Bool)? {
        guard let folder, let log = node.log else { return nil }
        let now = node.environment.now
        if now >= work.withLock({ $0.listAt }), let names = try? folder.names() {
            work.withLock {
                $0.names = names.compactMap(QuarantineName.init)
                $0.listAt = now + Self.listMilliseconds
            }
        }
        guard let name = work.withLock({ now >= $0.failure?.retryAt ?? .zero ? $0.queue.first : nil }) else {
            return nil
        }
        var isEmpty = true
        if let copy = replicas.keptCopy(of: name.shard) {
            let changes = Changes(of: copy, after: name.after, replicas)
            isEmpty = changes.isEmpty
            do {
                if !isEmpty { try write(changes, of: copy, name, to: folder, log) }
            } catch {
                work.withLock { $0.failure = ("\(error)", node.environment.now + Self.retryMilliseconds) }
                return nil
            }
        }
        work.withLock {
            $0.queue = Array($0.queue.dropFirst())
            $0.deletes[name] = nil
            $0.failure = nil
            $0.listAt = .zero
        }
        return (name.shard, isEmpty)
    }

    private func write(
        _ changes: Changes,
        of copy: KeptCopy,
        _ name: QuarantineName,
        to folder: any QuarantineFolder,
        _ log: NodeLog
    ) throws {
        let disk = try folder.open(QuarantineName.unfinished)
        for file in try disk.names() { try disk.remove(file) }
        var configuration = WriteAheadLog.Configuration()
        configuration.reservedSegments = 0
        configuration.segmentBytes = min(configuration.segmentBytes, max(64 << 10, changes.bytes))
        let identity = LogIdentity(cluster: node.cluster.name, node: LogIdentity.backupNode)
        let logReplay = try LogReplay(disk: disk, identity: identity, configuration: configuration)
        while logReplay.loadNext({ _ in }) {}
        let backup = try logReplay.start(now: 0)
        let appender = backup.makeAppender()
        var failure: String?
        func flush(beyond bytes: Int) {
            guard failure == nil, backup.bufferedBytes >= bytes else { return }
            backup.flush(now: 0)
            failure = backup.state.reason
        }
        if name.after != nil { backup.setNote(NodeLogMetadata.savedWrites, to: [1]) }
        for (key, version) in changes.hasPurgedDeletes ? loggedDeletes(for: name, log) : [] {
            key.withUnsafeBytes { key in
                let none = UnsafeRawBufferPointer(start: nil, count: 0)
                let tombstone = LogRecord(key: key, value: none, version: version, deadline: 0, kind: .deleted)
                appender.append(tombstone, of: name.shard)
            }
            flush(beyond: Self.flushBytes)
        }
        // The memory may lack the records that the disk has kept. They come first, so that the newer ones win.
        if changes.includesDiskCopy {
            var reader = DiskCopyReader(shards: [name.shard], log, routing: node.cluster.routing)
            while try reader.surveyNext() {}
            while try reader.readNext({ entry, shard in
                if entry.version > name.after ?? .none { appender.append(entry: entry, of: shard) }
                flush(beyond: Self.flushBytes)
            }) {}
        }
        var cursor: ScanCursor? = .start
        while let position = cursor, failure == nil {
            cursor = replicas.withStores {
                appender.appendSlice(
                    of: copy.records,
                    name.shard,
                    from: position,
                    log,
                    node.slices,
                    where: changes.includes
                )
            }
            flush(beyond: cursor == nil ? 0 : Self.flushBytes)
        }
        if let failure { throw DiskError("write \(name.text)", failure) }
        try backup.close()
        backup.giveBackRoom()
        try folder.rename(QuarantineName.unfinished, to: name.text)
        node.report(.quarantine(shard: name.shard, records: changes.valueCount, path: "\(folder.path)/\(name.text)"))
    }

    /// Returns the shard's deletes after `name.after`, because a replay keeps no tombstones. One pass over the
    /// write-ahead log finds those of all queued directories.
    private func loggedDeletes(for name: QuarantineName, _ log: NodeLog) -> [Delete] {
        if let known = work.withLock({ $0.deletes[name] }) { return known }
        let names = Dictionary(grouping: work.withLock { $0.queue.filter { $0.after != nil } }, by: \.shard)
        var deletes = Dictionary(uniqueKeysWithValues: Set(names.values.joined()).map { ($0, [Delete]()) })
        let replay = log.records.reread()
        while replay.loadNext({ entry in
            guard case .record(let record) = entry, record.kind == .deleted else { return }
            for name in names[node.cluster.routing.shard(of: entry)] ?? [] where record.version > name.after ?? .none {
                deletes[name]?.append((Array(record.key), record.version))
            }
        }) {}
        work.withLock { $0.deletes = deletes }
        return deletes[name] ?? []
    }

    /// Reports a failed write, and the saved copies that the operator has not removed yet.
    var problems: [Problem] {
        guard let folder else { return [] }
        let work = work.withLock { $0 }
        let failed = work.failure.map { Problem.cannotQuarantine(work.queue.map(\.shard), at: node.name, $0.reason) }
        let whole = Array(Set(work.names.filter { $0.after == nil }.map(\.shard)))
        let partial = Array(Set(work.names.filter { $0.after != nil }.map(\.shard)))
        return [
            failed, whole.isEmpty ? nil : .copiesQuarantined(whole, at: node.name, in: folder.path),
            partial.isEmpty ? nil : .writesSaved(partial, at: node.name, in: folder.path),
        ].compactMap(\.self)
    }
}

/// The records of a kept copy that are worth saving: all of them, or those that were written after some version.
private struct Changes {
    private let after: Version
    /// The large Redis collections with such a record. A part of one would be useless, so they are saved completely.
    private var trees: Set<TreeID> = []
    private(set) var valueCount = 0
    private(set) var bytes = 0
    private var hasTombstones = false
    /// Whether there were deletes whose tombstones the memory lacks.
    let hasPurgedDeletes: Bool
    /// Whether the consistent copy that only the disk has may have such records too.
    let includesDiskCopy: Bool

    var isEmpty: Bool { valueCount == 0 && !includesDiskCopy && (after.isNone || !hasTombstones && !hasPurgedDeletes) }

    init(of copy: KeptCopy, after version: Version?, _ replicas: LocalReplicas) {
        let after = version ?? .none
        self.after = after
        includesDiskCopy = copy.diskCopy ?? .none > after
        hasPurgedDeletes = version != nil && copy.records.purgeVersion > after
        var cursor: ScanCursor? = .start
        while let position = cursor {
            cursor = replicas.withStores {
                if copy.records.isRetired { return nil }
                return copy.records.scan(from: position, since: after, maxBytes: .max, budget: ShardCopier.sliceBudget)
                {
                    if $0.version > after { note($0) }
                    return false
                }
            }
        }
    }

    private mutating func note(_ record: RecordView) {
        if record.kind == .live { valueCount += 1 } else { hasTombstones = true }
        bytes += record.key.count + record.value.count
        if !after.isNone, let tree = TreeID(containing: record) { trees.insert(tree) }
    }

    func includes(_ record: RecordView) -> Bool {
        record.version > after || !trees.isEmpty && TreeID(containing: record).map(trees.contains) == true
    }
}
