internal import KVAdmin
internal import KVBackup
internal import KVCore
internal import KVDiskLog
internal import KVHistory
internal import KVMetadata
internal import KVOperations
internal import KVShardMap
internal import KVWire
internal import SimulatedDisk

/// Writes some keys, takes a backup of the whole cluster, spoils those keys, and restores them. All faults go on.
final class SimulatedBackups {
    /// The moment at which a command began.
    private struct Start {
        let time: UInt64
        let lossCount: Int

        init(_ cluster: SimulatedCluster) {
            time = cluster.now
            lossCount = cluster.losses.count
        }
    }

    private static let lifeMilliseconds: Int64 = 3_600_000

    private let schedule: FaultSchedule
    private let console: SimulatedConsole
    private let checkers: Checkers
    private var count = 0

    private var cluster: SimulatedCluster { schedule.cluster }

    init(_ schedule: FaultSchedule, _ console: SimulatedConsole, _ checkers: Checkers) {
        self.schedule = schedule
        self.console = console
        self.checkers = checkers
    }

    func backUpAndRestore() {
        guard let map = cluster.map else { return }
        count += 1
        let prefix = "b\(count):"
        let hasCollections = count == 1 && schedule.scenario.usesRedis
        console.run("backup and restore of \(prefix)") { [self] admin, nodes in
            let session = SimulatedSession(nodes, map: map)
            let (start, calm) = (Start(cluster), checkers.calmPeriod)
            let keys = (1...schedule.random.number(1...5)).map { Array("\(prefix)\($0)".utf8) }
            // The restore does not select this one.
            let neighbor = Array(prefix.dropLast().utf8)
            for key in keys + [neighbor] {
                let ttl: Duration? = schedule.random.chance(0.3) ? .milliseconds(Self.lifeMilliseconds) : nil
                _ = try await session.set(key, key, ttl: ttl, ifAbsent: false)
            }
            let collections = hasCollections ? SimulatedCollections(session, seed: schedule.random.next()) : nil
            try await collections?.write()
            if schedule.scenario.shardsInPlace, let fault = try await collections?.shardInPlace() {
                doubt(fault, since: start)
            }
            let disk = SimulatedDisk(seed: schedule.random.next())
            let isStale = schedule.random.chance(0.15)
            nodes.interruptsSnapshot = schedule.random.chance(0.3)
            do {
                let records = try await backUp(to: disk, isStale: isStale, session, admin)
                _ = try await session.write(DeleteRequest(key: neighbor), timeout: session.timeouts.plain)
                let archive = try SurveyedArchive(disk, selecting: KeySelection(prefixes: [Array(prefix.utf8)]))
                try await restore(archive, keys.compactMap { records[$0] }, session, since: start)
                if try await session.hasValue(neighbor) { doubt("a restore writes an unselected key", since: start) }
                guard !isStale, let fault = try await collections?.restore(from: disk, session.makeTransfer()) else {
                    return
                }
                doubt(fault, since: start)
            } catch let failure as CommandFailure where !failure.isTransient {
                let mayFail = nodes.task.isCancelled || !cluster.memoryLimits.isEmpty || calm == nil
                if !mayFail, calm == checkers.calmPeriod { doubt("without a fault: \(failure)", since: start) }
                throw failure
            }
        }
    }

    /// Takes continuous backups until the faults end, and checks a time that they can restore after each round.
    func follow() {
        guard let map = cluster.map else { return }
        let archive = FollowedArchive(cluster)
        var fullBackup: SimulatedTask?
        console.run("backup --follow") { [self] _, nodes in
            let session = SimulatedSession(nodes, map: map)
            let key = Array("followed".utf8)
            while true {
                nodes.hasTinyPages = schedule.scenario.population == nil && schedule.random.chance(0.5)
                // A value that expires before the round reads it must hide the lasting one before it.
                let ttl: Duration? = schedule.random.chance(0.5) ? .milliseconds(1) : nil
                _ = try? await session.set(key, key, ttl: ttl, ifAbsent: false)
                _ = try? await archive.takeRound(session)
                if schedule.random.chance(0.1) { try archive.loseRound() }
                if fullBackup?.isFinished != false, !nodes.task.isCancelled, archive.needsFullBackup {
                    fullBackup = console.run("a full backup") {
                        try await archive.takeFullBackup(SimulatedSession($1, map: map))
                    }
                }
                let time = schedule.random.chance(0.3) ? archive.times.randomElement(using: &schedule.random) : nil
                for (index, shard) in try archive.restore(at: time ?? .max).enumerated() {
                    checkers[index + 1].checkBackup(shard.values, begunAt: shard.instant, isStale: false)
                }
                try await session.clock.sleep(for: .milliseconds(schedule.random.number(100...900)))
            }
        }
    }

    /// Whether no shard has lost a record since then, and none of these keys can have expired.
    private func isUndisturbed(since start: Start) -> Bool {
        cluster.losses.count == start.lossCount && cluster.now < start.time + 100_000
            && checkers.ledger.wrongClocks.isEmpty
    }

    private func doubt(_ text: String, since start: Start) {
        if isUndisturbed(since: start) { checkers.verdict.report(.wrongCommand, text) }
    }

    /// - Returns: the backup's records.
    private func backUp(to disk: SimulatedDisk, isStale: Bool, _ session: SimulatedSession, _ admin: Admin)
        async throws -> [[UInt8]: ShardValue]
    {
        let begin = cluster.instant()
        let backup = try await Backup(session, session.makeTransfer(), staleAllowed: isStale).write(to: "backup") {
            disk
        }
        // What a power cut leaves of a finished backup must be all of it.
        let records = try records(on: disk.flushedCopy())
        let byShard = Dictionary(grouping: records.values) { cluster.shard(of: $0.key) }
        for shard in 1...cluster.identity.shardCount {
            checkers[shard].checkBackup(byShard[shard] ?? [], begunAt: begin, isStale: isStale)
        }
        if let request = backup.recording { _ = try? await admin.call(request) }
        return records
    }

    /// Reads a backup without the code of a restore. A record that expires gets some time to live.
    private func records(on disk: SimulatedDisk) throws -> [[UInt8]: ShardValue] {
        var records: [[UInt8]: ShardValue] = [:]
        let replay = try LogReplay(disk: disk, identity: nil)
        func take(_ entry: LogEntry) {
            switch entry {
            case .record(let record):
                var value = ShardValue(key: Array(record.key), value: Array(record.value), version: record.version)
                value.ttlMillisecondsRemaining = record.deadline == 0 ? 0 : 1
                if records.updateValue(value, forKey: value.key) == nil { break }
                let name = String(decoding: value.key, as: UTF8.self)
                checkers.verdict.report(.wrongCommand, "a backup has \(name) twice")
            case .shard(let shard, .isErased): records = records.filter { cluster.shard(of: $0.key) != shard }
            default: break
            }
        }
        while replay.loadNext(take) {}
        return records
    }

    /// Deletes or overwrites each of the records, restores them, and reads them back.
    private func restore(
        _ archive: SurveyedArchive,
        _ records: [ShardValue],
        _ session: SimulatedSession,
        since start: Start
    ) async throws {
        let lossCount = cluster.losses.count
        let ifAbsent = schedule.random.chance(0.3)
        var expected = records
        var deleted: [[UInt8]] = []
        for (index, record) in records.enumerated() {
            if schedule.random.chance(0.5) {
                _ = try await session.write(DeleteRequest(key: record.key), timeout: session.timeouts.plain)
                deleted.append(record.key)
            } else {
                _ = try await session.set(record.key, [0], ttl: nil, ifAbsent: false)
                if ifAbsent { (expected[index].value, expected[index].ttlMillisecondsRemaining) = ([0], 0) }
            }
        }
        let restore = Restore(archive, into: session, rule: ifAbsent ? .ifAbsent : .overwrite)
        if schedule.random.chance(0.3), try await Restore.clusterHasKeys(session, session.makeTransfer()) {
            let counts = try await restore.forecast(session.makeTransfer())
            let kept = records.count - deleted.count
            if counts.overwritten != (ifAbsent ? 0 : kept) || counts.skipped != (ifAbsent ? kept : 0) {
                doubt("\(kept) of \(records.count) keys have a value, but a dry run counts \(counts)", since: start)
            }
            for key in deleted where try await session.hasValue(key) { doubt("a dry run writes a key", since: start) }
        }
        let counts = try await restore.run(session.makeTransfer())
        checkers.verdict.count(.commands)
        if counts.restored + counts.skipped != records.count {
            doubt("a restore of \(records.count) keys counts \(counts)", since: start)
        }
        for record in expected {
            let found = try await session.get(record.key)
            let expires = record.ttlMillisecondsRemaining != 0
            if expires, abs(found.ttlMillisecondsRemaining - Self.lifeMilliseconds) > 200_000 {
                doubt("after a restore of a key with an hour to live, a Get returns \(found)", since: start)
            }
            // A recovery may have cost the restored value. An expired one is gone, or was left out by the restore.
            let hasExpired = expires && (!found.wasFound || found.value == [0])
            guard cluster.losses.count == lossCount, !hasExpired else { continue }
            checkers.verdict.count(.linearizability)
            if found.value == record.value, (found.ttlMillisecondsRemaining != 0) == expires,
                found.version > record.version
            {
                continue
            }
            checkers.verdict.report(.wrongAnswer, "after a restore of \(record), a Get returns \(found)")
        }
    }
}
