import Glibc
import KVDiskLog
import KVMetadata
import KVOperations
import KVShardMap
import KVStatus
import Synchronization

/// The file system that holds a backup directory, and how much of it backups may use. All sizes are in bytes.
final class BackupVolume: Sendable {
    private struct State {
        /// The free space that each node needs, or 0 if it uses another volume.
        var nodeBytes: [String: Int] = [:]
        var reservedForNodes = 0
        /// The memory that the records of each shard use.
        var shardBytes: [Int: Int] = [:]
    }

    private static let nodeSegmentBytes = WriteAheadLog.Configuration().segmentBytes

    let path: String
    private let leavesMargin: Bool
    private let state = Mutex(State())

    /// - Parameter leavesMargin: whether 10% of the volume, up to 4 GiB, stay free even if no node needs them.
    init(_ path: String, leavesMargin: Bool = false) {
        self.path = path
        self.leavesMargin = leavesMargin
    }

    /// The space that backups may still use. It is negative if they must release some.
    var availableBytes: Int { usage.free - reservedBytes }

    /// The memory that one replica of all records uses. A full backup is usually somewhat smaller.
    var dataBytes: Int { state.withLock { $0.shardBytes.values.reduce(0, +) } }

    /// The size of a full backup's files. They are preallocated, so a small volume gets small ones.
    var segmentBytes: Int { min(Self.nodeSegmentBytes, max(1, usage.total >> 26) << 20) }

    /// Recalculates the size of the data and the needs of the nodes. A node that is down keeps its reservation, and
    /// one that has never answered gets the largest reservation of the others.
    ///
    /// Paths and host names differ between containers. So a node is assumed to share the volume if its file system has
    /// the same size, and the volume holds enough other data to contain a log.
    func update(from status: ClusterStatus, _ map: ShardMap) {
        let total = usage.total
        let known = state.withLock { $0.nodeBytes }
        let candidates = status.statuses.filter { node in
            // A node that has just started has not measured its disk yet.
            let size = Int(clamping: node.host?.diskBytes ?? 0)
            return node.hasDisk && (size == 0 ? known[node.node] != 0 : abs(size - total) <= total / 100)
        }
        let sharing = candidates.isEmpty || otherBytes < Self.nodeSegmentBytes ? [] : candidates
        let shards = status.statuses.flatMap(\.shards).map { ($0.shard, Int(clamping: $0.bytes)) }
        state.withLock { state in
            state.shardBytes.merge(Dictionary(shards, uniquingKeysWith: max)) { $1 }
            for node in status.statuses { state.nodeBytes[node.node] = 0 }
            for node in sharing {
                // Besides its last checkpoint, it needs the next one and a log of the same size (see `DiskPressure`).
                state.nodeBytes[node.node] = 2 * Int(clamping: node.memoryBytes) + 5 * Self.nodeSegmentBytes
            }
            let largest = state.nodeBytes.values.max() ?? 0
            var hostBytes: [String: Int] = [:]
            for (node, address) in map.nodes { hostBytes[address.host, default: 0] += state.nodeBytes[node] ?? largest }
            state.reservedForNodes = hostBytes.values.max() ?? 0
        }
    }

    /// The used space that does not belong to the series. A node's data directory may be inside the series' folder.
    private var otherBytes: Int {
        let before = usage
        let names = ((try? FileDisk(reading: path).names()) ?? []).filter(BackupSeries.isBackupName)
        let backupBytes = names.reduce(0) { $0 + Self.bytes(at: "\(path)/\($1)") }
        // A backup may have been deleted meanwhile.
        return before.total - max(before.free, usage.free) - backupBytes
    }

    /// Says how much space is needed, and what to do.
    func shortage(of missingBytes: Int, for subject: String) -> CommandFailure {
        let missing = max(0, missingBytes) >> 20 + 1
        let owner = state.withLock { $0.reservedForNodes > 0 } ? " for the node on the same volume" : ""
        let reserve = reservedBytes > 0 ? ", of which \(reservedBytes >> 20) MiB are reserved\(owner)" : ""
        // The margin grows with the volume.
        let added = leavesMargin ? missing + missing / 9 + 1 : missing
        var failure = CommandFailure(
            "\(path) has no room for \(subject): its volume needs about \(usage.total >> 20 + added) MiB, but has "
                + "\(usage.total >> 20) MiB\(reserve). Free or add \(added) MiB, or use another volume"
        )
        failure.isVolumeFull = true
        return failure
    }

    /// The space that a file or a directory tree occupies. Links are not followed.
    static func bytes(at path: String) -> Int {
        var file = stat()
        guard lstat(path, &file) == 0 else { return 0 }
        guard file.st_mode & S_IFMT == S_IFDIR else { return Int(file.st_blocks) * 512 }
        let names = (try? FileDisk(reading: path).names()) ?? []
        return names.reduce(0) { $0 + bytes(at: "\(path)/\($1)") }
    }

    private var reservedBytes: Int {
        max(leavesMargin ? min(4 << 30, usage.total / 10) : 0, state.withLock { $0.reservedForNodes })
    }

    /// As in `df`. A file system that does not report its size counts as very large.
    private var usage: (total: Int, free: Int) {
        var system = statvfs()
        guard statvfs(path, &system) == 0, system.f_blocks > 0 else { return (1 << 60, 1 << 60) }
        let unit = max(1, Int(system.f_frsize))
        func size(_ blocks: UInt) -> Int { min(Int(clamping: blocks), (1 << 60) / unit) * unit }
        return (size(system.f_blocks &- system.f_bfree &+ system.f_bavail), size(system.f_bavail))
    }
}
