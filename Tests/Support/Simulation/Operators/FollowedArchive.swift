internal import KVBackup
internal import KVCore
internal import KVDiskLog
internal import KVMembership
internal import KVMetadata
internal import KVOperations
internal import KVShardMap
package import KVWire
internal import SimulatedDisk

/// The folder of `shardkv backup --follow`, on simulated disks.
package final class FollowedArchive {
    private unowned let cluster: SimulatedCluster
    private let disk = SimulatedDisk(seed: 1)
    private var fullBackups: [(label: BackupLabel, disk: SimulatedDisk)] = []
    private var time: ClusterTime?
    /// The instant at which a round or a full backup began, by the time that it has recorded.
    private var instants: [UInt64: UInt64] = [:]

    package init(_ cluster: SimulatedCluster) { self.cluster = cluster }

    private var rounds: IncrementalBackupFolder { IncrementalBackupFolder(disk) }
    var times: [UInt64] { rounds.times }

    package var needsFullBackup: Bool {
        fullBackups.last.map { chain(of: $0.label, through: .max).reasonForFullBackup(fullBytes: 0) != nil } ?? true
    }

    /// - Returns: whether every shard has answered.
    @discardableResult
    func takeRound(_ session: SimulatedSession) async throws -> Bool {
        let clock = if let time { time } else { await ClusterTime(session) }
        time = clock
        let reader = try await ShardReader(session)
        let name = cluster.identity.name
        instants.merge([clock.milliseconds: cluster.instant()], uniquingKeysWith: min)
        return try await IncrementalBackupWriter(
            reader,
            of: name,
            after: rounds.newest(of: name),
            in: rounds,
            time: clock,
            id: 1
        )
        .run().failures.isEmpty
    }

    func takeFullBackup(_ session: SimulatedSession) async throws {
        let directory = SimulatedDisk(seed: 1)
        let begin = cluster.instant()
        var backup = Backup(session, session.makeTransfer(), staleAllowed: false)
        backup.earlierPositions = { [rounds, name = cluster.identity.name] in
            rounds.newest(of: name)?.pieces.map(\.position) ?? []
        }
        let label = try await backup.write(to: "backup") { directory }.label
        instants.merge([label.takenAt.milliseconds: begin], uniquingKeysWith: min)
        fullBackups.append((label, directory))
    }

    var backupSet: BackupSet { BackupSet(fullBackups.map { ($0.label, $0.disk) }, rounds: disk) }

    /// Removes all but the last full backup and the last round.
    func forgetHistory() throws {
        fullBackups = fullBackups.suffix(1)
        for name in try disk.names().sorted().dropLast() { try disk.remove(name) }
    }

    /// Removes the last round but one.
    package func loseRound() throws {
        if let name = try disk.names().sorted().dropLast().last { try disk.remove(name) }
    }

    /// What a restore with `--allow-damage` finds in each shard, after a power cut of the backups' host.
    /// - Returns: the values, and the instant before which they claim to have every acknowledged write.
    package func restore(at time: UInt64 = .max) throws -> [(values: [ShardValue], instant: UInt64)] {
        guard let full = fullBackups.last(where: { $0.label.endedAt!.milliseconds <= time }) else { return [] }
        var shards = [[[UInt8]: ShardValue]](repeating: [:], count: cluster.identity.shardCount)
        func take(_ record: LogRecord) {
            let value = ShardValue(key: Array(record.key), value: Array(record.value), version: record.version)
            shards[cluster.shard(of: value.key) - 1][value.key] = record.kind == .live ? value : nil
        }
        let replay = try LogReplay(disk: full.disk, identity: nil)
        while replay.loadNext({ entry in
            if case .record(let record) = entry { take(record) }
            if case .shard(let shard, .isErased) = entry { shards[shard - 1] = [:] }
        }) {}
        let chain = chain(of: full.label, through: time)
        try chain.read(from: IncrementalBackupFolder(disk.flushedCopy()), routing: cluster.identity.routing, take)
        return zip(shards, chain.shards).map { (Array($0.values), instants[$1.reach]!) }
    }

    private func chain(of label: BackupLabel, through time: UInt64) -> BackupChain {
        BackupChain(label, in: rounds, through: time, verifies: false, ablations: Ablations(cluster.ablations))
    }

    // MARK: For stories

    /// Takes a round with one record in each page, and then a full backup if one is needed and allowed.
    /// - Parameter meanwhile: runs when the round has been under way for 10 ms.
    package func advance(allowsFullBackup: Bool = true, meanwhile: () -> Void = {}) {
        let command = SimulatedTask(on: SimulatedConsole.machine, in: cluster) { [self] task in
            let nodes = ConsoleConnections(task, chosenNode: nil, onRecovery: nil)
            nodes.hasTinyPages = true
            let session = SimulatedSession(nodes, map: cluster.map!)
            _ = try? await takeRound(session)
            if allowsFullBackup, needsFullBackup { try? await takeFullBackup(session) }
        }
        cluster.run(milliseconds: 10)
        meanwhile()
        _ = cluster.run(atMost: 60_000) { command.isFinished }
    }
}
