import KVCore
package import KVDiskLog
import KVMembership
import KVSharding
import KVStorage
import Synchronization

/// Where a node writes the copies that it sets aside (R16). Each one is a directory in the form of a backup.
package protocol AsideFolder: Sendable {
    /// The folder's path, for messages.
    var path: String { get }

    func names() throws(DiskError) -> [String]

    /// Opens a directory of the folder. Creates it if it is missing.
    func open(_ name: String) throws(DiskError) -> any Disk

    func rename(_ name: String, to newName: String) throws(DiskError)
}

/// The name of a directory with a copy that was set aside: `set-aside-3-1800-17`.
package struct AsideName: Sendable, Hashable {
    private static let prefix = "set-aside-"
    /// The directory that is being written.
    fileprivate static let unfinished = "setting-aside"

    package let shard: Int
    package let text: String

    /// - Parameters:
    ///   - view: the one that went on without the copy.
    ///   - incarnation: of the process that sets it aside. So no copy takes the place of another one.
    init(shard: Int, view: UInt64, incarnation: UInt64) {
        self.shard = shard
        text = "\(Self.prefix)\(shard)-\(view)-\(incarnation)"
    }

    /// Nil = it names something else.
    package init?(_ text: String) {
        let numbers = text.dropFirst(Self.prefix.count).split(separator: "-")
        guard text.hasPrefix(Self.prefix), let shard = numbers.first.flatMap({ Int($0) }) else { return nil }
        self.shard = shard
        self.text = text
    }
}

/// The copies that a node has to set aside, and those that it has.
struct AsideWork {
    var queue: [AsideName] = []
    /// Why the last attempt failed, and when the next one may begin.
    var failure: (reason: String, retryAt: MonotonicTime)?
    /// What the folder holds. It is listed now and then, because the operator removes its directories.
    var names: [AsideName] = []
    var listAt = MonotonicTime.zero
}

extension Node {
    private static let retryMilliseconds: UInt64 = 5000
    private static let listMilliseconds: UInt64 = 1000
    private static let flushBytes = 4 << 20

    /// R16: writes a kept copy to a directory of its own, and then tells the coordinator. A node without a disk can
    /// only report the copy.
    func setAside(_ name: AsideName) {
        let count = kept[name.shard]?.store.statistics.liveCount ?? 0
        if count > 0, let log, log.asideFolder != nil { return log.aside.withLock { $0.queue.append(name) } }
        if count > 0 { report(.setAside(shard: name.shard, records: count, path: nil)) }
        step(.setAside(shard: name.shard))
    }

    /// Writes one copy; the calling thread waits for the disk.
    /// - Returns: whether there is more to do now.
    func advanceSettingAside(_ log: NodeLog) -> Bool {
        guard let folder = log.asideFolder else { return false }
        let now = environment.now
        if now >= log.aside.withLock({ $0.listAt }), let names = try? folder.names() {
            log.aside.withLock {
                ($0.names, $0.listAt) = (names.compactMap(AsideName.init), now + Self.listMilliseconds)
            }
        }
        guard let name = log.aside.withLock({ now >= $0.failure?.retryAt ?? .zero ? $0.queue.first : nil }) else {
            return false
        }
        if let store = kept[name.shard]?.store {
            do {
                try write(store, name, to: folder, log)
            } catch {
                log.aside.withLock { $0.failure = ("\(error)", environment.now + Self.retryMilliseconds) }
                return false
            }
            let path = "\(folder.path)/\(name.text)"
            report(.setAside(shard: name.shard, records: store.statistics.liveCount, path: path))
        }
        log.aside.withLock { ($0.queue, $0.failure, $0.listAt) = (Array($0.queue.dropFirst()), nil, .zero) }
        step(.setAside(shard: name.shard))
        return true
    }

    private func write(_ store: ShardStore, _ name: AsideName, to folder: any AsideFolder, _ log: NodeLog) throws {
        let disk = try folder.open(AsideName.unfinished)
        for file in try disk.names() { try disk.remove(file) }
        var configuration = RecordLog.Configuration()
        configuration.reservedSegments = 0
        configuration.segmentBytes = min(configuration.segmentBytes, max(64 << 10, store.statistics.liveBytes))
        let identity = LogIdentity(cluster: cluster.name, node: LogIdentity.backupNode)
        let recovery = try Recovery(disk: disk, identity: identity, configuration: configuration)
        while recovery.loadNext({ _ in }) {}
        let backup = try recovery.start(now: 0)
        let appender = backup.makeAppender()
        var cursor: ScanCursor? = .start
        while let position = cursor {
            cursor = withStores { writeSlice(of: store, name.shard, from: position, to: appender, log) }
            guard cursor == nil || backup.backlog(now: 0).bytes >= Self.flushBytes else { continue }
            backup.flush(now: 0)
            if let reason = backup.state.reason { throw DiskError("write \(name.text)", reason) }
        }
        try backup.close()
        backup.giveBackRoom()
        try folder.rename(AsideName.unfinished, to: name.text)
    }

    var asideProblems: [Problem] {
        guard let log, let folder = log.asideFolder else { return [] }
        let work = log.aside.withLock { $0 }
        let failed = work.failure.map { Problem.cannotSetAside(work.queue.map(\.shard), at: name, $0.reason) }
        let shards = Array(Set(work.names.map(\.shard)))
        return [failed, shards.isEmpty ? nil : .copiesSetAside(shards, at: name, in: folder.path)].compactMap(\.self)
    }
}
