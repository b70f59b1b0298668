import KVCore
import KVDiskLog
package import KVMetadata
package import KVOperations
import KVRedisKeys
import KVShardMap
import KVWire
import Synchronization

/// Takes one `IncrementalBackup`.
package final class IncrementalBackupWriter: Sendable {
    private struct State {
        let file: RecordFileWriter
        var incremental: IncrementalBackup
        var failure: (any Error)?
    }

    private static let unfinishedName = "shardkv-unfinished-round"
    private static let maxParallelShards = 8
    private static let recordOverheadBytes = 32

    private let reader: ShardReader
    private let disk: any Disk
    private let time: ClusterTime
    private let requireRoom: @Sendable (Int) throws -> Void
    private let state: Mutex<State>

    /// - Parameters:
    ///   - id: a random number.
    ///   - settings: the cluster's settings, if a node has reported them.
    ///   - requireRoom: throws unless so many more bytes may be written.
    package init(
        _ reader: ShardReader,
        of cluster: String,
        after previous: IncrementalBackup?,
        in folder: IncrementalBackupFolder,
        time: ClusterTime,
        id: UInt64,
        settings: SettingsReport? = nil,
        requireRoom: @escaping @Sendable (Int) throws -> Void = { _ in }
    ) throws {
        self.reader = reader
        self.time = time
        self.requireRoom = requireRoom
        disk = folder.disk
        var pieces = reader.map.shards.map { _ in IncrementalBackup.Piece() }
        for (index, piece) in zip(pieces.indices, previous?.pieces ?? []) { pieces[index].position = piece.position }
        // A shard without a node has no changes, and must not hold back the time that the others reach.
        for shard in reader.map.shards where reader.map.members(of: shard).isEmpty {
            let position = max(ShardReader.beginning, pieces[shard - 1].position)
            pieces[shard - 1] = IncrementalBackup.Piece(since: position, position: position)
        }
        let incremental = IncrementalBackup(
            cluster: cluster,
            began: time.milliseconds,
            previous: previous?.ended ?? 0,
            pieces: pieces
        )
        let identity = LogIdentity(cluster: cluster, node: LogIdentity.backupNode)
        try disk.remove(Self.unfinishedName)
        try requireRoom(0)
        let file = try RecordFileWriter(
            Self.unfinishedName,
            on: disk,
            identity: identity,
            id: id,
            summaryBytes: incremental.encoded.count
        )
        if let settings {
            // No chain has a position below this version, so the record is never taken for a key.
            let bytes = DatabaseSettings(settings).bytes
            try ShardValue(key: Array(DatabaseSettings.name.utf8), value: bytes, version: ShardReader.beginning)
                .withLogRecord(now: 0) { try file.append($0) }
        }
        state = Mutex(State(file: file, incremental: incremental))
    }

    /// Reads all shards, and gives the file its name once it is on the disk.
    /// - Returns: the round, and the failure of each shard that must wait for the next one.
    /// - Throws: if no shard has answered, or the file cannot be written.
    package func run() async throws -> (incremental: IncrementalBackup, failures: [CommandFailure]) {
        defer { try? disk.remove(Self.unfinishedName) }
        let shards = reader.map.shards.filter { !reader.map.members(of: $0).isEmpty }
        let failures = try await shards.concurrentMap(limit: Self.maxParallelShards) { await self.read($0) }.compactMap(
            \.self
        )
        if failures.count == shards.count, let first = failures.first { throw first }
        let incremental = try state.withLock { state in
            if let failure = state.failure { throw failure }
            // The names stay in order if the clocks are set back.
            state.incremental.ended = max(time.milliseconds, state.incremental.previous + 1)
            try state.file.finish(summary: state.incremental.encoded)
            return state.incremental
        }
        try disk.rename(Self.unfinishedName, to: IncrementalBackup.fileName(endedAt: incremental.ended))
        try disk.flushNames()
        return (incremental, failures)
    }

    private func read(_ shard: Int) async -> CommandFailure? {
        guard state.withLock({ $0.failure == nil }) else { return nil }
        let since = max(ShardReader.beginning, state.withLock { $0.incremental.pieces[shard - 1].position })
        var layoutVersion = Version.none
        do throws(CommandFailure) {
            let (position, isGap) = try await reader.changes(of: shard, since: since) { records in
                layoutVersion = max(layoutVersion, records.layoutVersion)
                append(records)
            }
            // The other shards may have been read before they had the keys of a database that is sharded now (M5).
            let piece = IncrementalBackup.Piece(since: isGap ? position : max(since, layoutVersion), position: position)
            state.withLock { $0.incremental.pieces[shard - 1] = piece }
            return nil
        } catch { return error }
    }

    private func append(_ records: [ShardValue]) {
        let now = time.milliseconds
        let bytes = records.reduce(0) { $0 + $1.key.count + $1.value.count }
        state.withLock { state in
            if state.failure == nil, bytes > 0 {
                do { try requireRoom(bytes + records.count * Self.recordOverheadBytes) } catch { state.failure = error }
            }
            for record in records where state.failure == nil {
                if record.isMessage { continue }
                let kind = record.key.withUnsafeBytes(RecordGroup.init(ofRecord:))?.kind ?? .key
                if kind == .key, record.deleted { state.incremental.deleteCount += 1 }
                state.incremental.bytes += UInt64(record.key.count + record.value.count)
                do { try record.withLogRecord(now: now) { try state.file.append($0) } } catch { state.failure = error }
            }
        }
    }
}
