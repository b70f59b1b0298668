import KVCluster
import KVCore
package import KVDiskLog
import KVMembership
import KVShard
import KVSharding
import KVStatus
import KVStorage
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

/// The name of a directory with a copy that was quarantined, such as `set-aside-3-1800-17`.
package struct QuarantineName: Sendable, Hashable {
    private static let prefix = "set-aside-"
    /// The temporary name of a directory while it is being written.
    fileprivate static let unfinished = "setting-aside"

    package let shard: Int
    package let text: String

    /// - Parameters:
    ///   - view: the number of the replica list with which the shard continued without the copy.
    ///   - incarnation: this process's registration number, which makes the name unique.
    init(shard: Int, view: UInt64, incarnation: UInt64) {
        self.shard = shard
        text = "\(Self.prefix)\(shard)-\(view)-\(incarnation)"
    }

    /// Returns nil if `text` is not such a name.
    package init?(_ text: String) {
        let numbers = text.dropFirst(Self.prefix.count).split(separator: "-")
        guard text.hasPrefix(Self.prefix), let shard = numbers.first.flatMap({ Int($0) }) else { return nil }
        self.shard = shard
        self.text = text
    }
}

/// Saves a kept copy as a backup, so that an operator can restore writes that the shard lost in a recovery (rule R16 of
/// docs/replication.md). A kept copy is the data that remains on a node after its replica was dropped.
final class QuarantineWriter: Sendable {
    private struct Work {
        var queue: [QuarantineName] = []
        /// Why the last attempt failed, and when the next one may start.
        var failure: (reason: String, retryAt: MonotonicTime)?
        /// The copies in the folder. The folder is listed periodically, because the operator may remove copies.
        var names: [QuarantineName] = []
        var listAt = MonotonicTime.zero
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
        let count = replicas.keptCopy(of: name.shard)?.store.statistics.liveCount ?? 0
        guard count > 0 else { return false }
        guard folder != nil else {
            node.report(.quarantine(shard: name.shard, records: count, path: nil))
            return false
        }
        work.withLock { $0.queue.append(name) }
        return true
    }

    /// Writes the next queued copy, and blocks on the disk meanwhile.
    /// - Returns: the copy's shard, or nil if no copy was due or the write failed.
    func writeNext() -> Int? {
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
        if let store = replicas.keptCopy(of: name.shard)?.store {
            do {
                try write(store, name, to: folder, log)
            } catch {
                work.withLock { $0.failure = ("\(error)", node.environment.now + Self.retryMilliseconds) }
                return nil
            }
            let path = "\(folder.path)/\(name.text)"
            node.report(.quarantine(shard: name.shard, records: store.statistics.liveCount, path: path))
        }
        work.withLock {
            $0.queue = Array($0.queue.dropFirst())
            $0.failure = nil
            $0.listAt = .zero
        }
        return name.shard
    }

    private func write(_ store: ShardStore, _ name: QuarantineName, to folder: any QuarantineFolder, _ log: NodeLog)
        throws
    {
        let disk = try folder.open(QuarantineName.unfinished)
        for file in try disk.names() { try disk.remove(file) }
        var configuration = RecordLog.Configuration()
        configuration.reservedSegments = 0
        configuration.segmentBytes = min(configuration.segmentBytes, max(64 << 10, store.statistics.liveBytes))
        let identity = LogIdentity(cluster: node.cluster.name, node: LogIdentity.backupNode)
        let logReplay = try LogReplay(disk: disk, identity: identity, configuration: configuration)
        while logReplay.loadNext({ _ in }) {}
        let backup = try logReplay.start(now: 0)
        let appender = backup.makeAppender()
        var cursor: ScanCursor? = .start
        while let position = cursor {
            cursor = replicas.withStores {
                appender.appendSlice(of: store, name.shard, from: position, log)
            }
            guard cursor == nil || backup.backlog(now: 0).bytes >= Self.flushBytes else { continue }
            backup.flush(now: 0)
            if let reason = backup.state.reason { throw DiskError("write \(name.text)", reason) }
        }
        try backup.close()
        backup.giveBackRoom()
        try folder.rename(QuarantineName.unfinished, to: name.text)
    }

    /// Reports a failed write, and the saved copies that the operator has not removed yet.
    var problems: [Problem] {
        guard let folder else { return [] }
        let work = work.withLock { $0 }
        let failed = work.failure.map { Problem.cannotQuarantine(work.queue.map(\.shard), at: node.name, $0.reason) }
        let shards = Array(Set(work.names.map(\.shard)))
        return [failed, shards.isEmpty ? nil : .copiesQuarantined(shards, at: node.name, in: folder.path)].compactMap(
            \.self
        )
    }
}
