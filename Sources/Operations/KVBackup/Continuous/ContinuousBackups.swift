import KVAdmin
import KVCore
import KVDiskLog
import KVMembership
import KVMetadata
package import KVOperations
import KVShardMap
import KVStatus
import KVWire
import ShardKV
import Synchronization

/// `shardkv backup --follow` (rules A1 to A5 of docs/changes.md). Its jobs run side by side, so that none delays a
/// round. Each logs its failures, and tries again.
package final class ContinuousBackups: Sendable {
    package struct Options: Sendable {
        fileprivate let every: Duration
        fileprivate let keep: Int
        fileprivate let copyCommand: String?

        /// - Parameters:
        ///   - every: the interval of the scheduled full backups, of at least a second.
        ///   - keep: how many of those stay.
        package init(every: Duration, keep: Int, copyCommand: String?) {
            self.every = every
            self.keep = keep
            self.copyCommand = copyCommand
        }
    }

    private enum Job { case survey, incremental, fullBackup, incrementalCopy, fullCopy, report }

    private struct State {
        var time: ClusterTime
        var lastIncremental: IncrementalBackup?
        var reportsLoss = false
        /// The last failure of each job that has not succeeded since.
        var failures: [Job: String] = [:]
        /// The jobs that are to run before their next turn.
        var due: Set<Job> = []
    }

    private static let incrementalInterval = Duration.seconds(10)
    private static let reportInterval = Duration.seconds(60)
    /// The least time between the beginnings of a full backup and the next unscheduled one.
    private static let fullSpacing = Duration.seconds(300)

    private let session: any TransferSession
    private let options: Options
    private let giveUpAfter: Duration
    private let log: @Sendable (String) -> Void
    private let series: BackupSeries
    private let cluster: String
    private let copier: OffSiteCopier?
    private let verifier: BackupVerifier
    private let startedAt = ContinuousClock.now
    private let state: Mutex<State>

    /// - Throws: if the folder is in use, or the cluster does not answer.
    package init(
        in directory: String,
        _ session: any TransferSession,
        _ transfer: Transfer,
        _ options: Options,
        log: @escaping @Sendable (String) -> Void
    ) async throws(CommandFailure) {
        let series = try BackupSeries(directory)
        let cluster = try await transfer.retry { try await ShardReader(session).clusterName() }
        let time = await ClusterTime(session)
        self.series = series
        self.cluster = cluster
        self.session = session
        self.options = options
        self.log = log
        giveUpAfter = transfer.giveUpAfter
        copier = options.copyCommand.map {
            OffSiteCopier(CopyCommand(text: $0), for: series, of: cluster, now: time.milliseconds)
        }
        verifier = BackupVerifier(series, log: log)
        state = Mutex(State(time: time, lastIncremental: IncrementalBackupFolder(series.folder).newest(of: cluster)))
    }

    /// Runs until the task is cancelled.
    /// - Throws: if the folder is replaced. A new process can go on there.
    package func run() async throws(CommandFailure) {
        log("following cluster \(cluster) into \(series.path)")
        await perform(.survey)
        // The rounds need their positions before the first full backup begins.
        await perform(.incremental)
        wake(.fullBackup, .fullCopy, .report)
        // A task group would wait for a copy command, which can take hours.
        let tasks = [Job.survey, .incremental, .fullBackup, .incrementalCopy, .fullCopy, .report].map { job in
            Task { await self.repeatJob(job) }
        }
        defer { for task in tasks { task.cancel() } }
        while (try? await Task.sleep(for: .seconds(1))) != nil { try series.requireSameFolder() }
    }

    // MARK: Jobs

    private var now: UInt64 { state.withLock { $0.time }.milliseconds }
    /// Later times come from a clock that was wrong.
    private var horizon: UInt64 { now + 120_000 }

    private func wake(_ jobs: Job...) { state.withLock { $0.due.formUnion(jobs) } }

    private func interval(of job: Job) -> Duration {
        switch job {
        case .incremental, .incrementalCopy, .fullCopy: Self.incrementalInterval
        case .survey, .report: min(Self.reportInterval, options.every)
        case .fullBackup: min(Self.reportInterval / 2, options.every / 4)
        }
    }

    private func repeatJob(_ job: Job) async {
        var next = ContinuousClock.now + interval(of: job)
        var failureCount = 0
        while (try? await Task.sleep(until: min(next, .now + .milliseconds(250)))) != nil {
            guard state.withLock({ $0.due.remove(job) }) != nil || next <= .now else { continue }
            next = .now + interval(of: job)
            failureCount = await perform(job) ? 0 : failureCount + 1
            // Each attempt at a full backup may read the whole cluster.
            if job == .fullBackup, failureCount > 0 { next = .now + interval(of: job) * min(failureCount, 10) }
        }
    }

    /// - Returns: whether the job has succeeded.
    @discardableResult
    private func perform(_ job: Job) async -> Bool {
        var failure: String?
        do {
            switch job {
            case .survey: try await survey()
            case .incremental: try await takeIncremental()
            case .fullBackup: try await takeFullBackupIfDue()
            case .incrementalCopy: try await offload { [copier] in try copier?.copyIncrementals() }
            case .fullCopy:
                while try await offload({ [copier] in try copier?.copyFullBackup() }) == true { wake(.report) }
            case .report: try await report()
            }
        } catch { failure = "\(error)" }
        let earlier = state.withLock { exchange(&$0.failures[job], with: failure) }
        if let failure, failure != earlier { log("warning: \(failure)") }
        if let earlier, failure == nil { log("resolved: \(earlier)") }
        return failure == nil
    }

    private func survey() async throws {
        let map = try await session.shardMap()
        let status = await session.status(of: map)
        let time = await ClusterTime(session)
        state.withLock { state in
            if time.isKnown { state.time = time }
            if !status.statuses.isEmpty { state.reportsLoss = status.reportsLoss }
        }
    }

    private func takeIncremental() async throws {
        try requireRoom(for: "a round")
        let (previous, time) = state.withLock { ($0.lastIncremental, $0.time) }
        let writer = try await IncrementalBackupWriter(
            ShardReader(session),
            of: cluster,
            after: previous,
            in: IncrementalBackupFolder(series.folder),
            time: time,
            id: .random(in: 1 ... .max),
            reservedBytes: series.reservedBytes
        )
        let (incremental, failures) = try await writer.run()
        state.withLock { $0.lastIncremental = incremental }
        wake(.incrementalCopy)
        let gapCount = zip(previous?.pieces ?? [], incremental.pieces).count { $1.since > $0.position }
        if gapCount > 0 { log("warning: \(gapCount) shards have a gap, which the next full backup ends") }
        if let first = failures.first {
            throw CommandFailure("\(failures.count) shards wait for the next round: \(first)")
        }
    }

    private func requireRoom(for subject: String) throws(CommandFailure) {
        guard series.folder.freeBytes ?? .max < series.reservedBytes else { return }
        throw CommandFailure(
            "\(series.path) has no room for \(subject), beside \(series.reservedBytes >> 20) MiB that stay free: "
                + "enlarge its volume, or remove the oldest backups and lower --keep"
        )
    }

    // MARK: Full backups

    /// The full backups, without those that a wrong clock has dated ahead.
    private var entries: [BackupSeries.Entry] { series.entries(of: cluster).filter { $0.time < horizon } }

    private func takeFullBackupIfDue() async throws {
        guard let (kind, reason) = try await offload({ self.dueFullBackup() }) else { return }
        try requireRoom(for: "a full backup")
        var backup = Backup(session, Transfer(giveUpAfter: giveUpAfter), staleAllowed: false)
        backup.earlierPositions = { self.state.withLock { $0.lastIncremental?.pieces.map(\.position) ?? [] } }
        // If it does not fit, the rounds still have room.
        backup.reservedBytes = series.reservedBytes * 5 / 4
        let finished = try await backup.add(to: series, as: kind, keeping: options.keep)
        log("\(finished.recordCount) records in \(finished.path) (\(reason))")
        wake(.fullCopy, .report)
    }

    private func dueFullBackup() -> (kind: BackupSeries.Kind, reason: String)? {
        let entries = entries
        let period = UInt64(options.every / .milliseconds(1))
        guard let last = entries.last, let scheduled = entries.last(where: { $0.kind != .extra }),
            now / period <= scheduled.time / period
        else { return (.scheduled, "on schedule") }
        guard Duration.milliseconds(now - min(now, last.time)) >= Self.fullSpacing else { return nil }
        if last.kind == .doubtful, !state.withLock({ $0.reportsLoss }) { return (.extra, "the last one is doubtful") }
        guard let label = verifier.label(of: last) else { return (.extra, "the last one is damaged") }
        return verifier.chain(of: label).reasonForFullBackup(fullBytes: last.bytes).map { (.extra, $0) }
    }

    // MARK: The monitored time

    private var copiedEntries: [BackupSeries.Entry] {
        entries.filter { $0.kind != .doubtful && copier?.progress.fullBackups.contains($0.time) ?? true }
    }

    /// The time up to which all shards can be restored from copied files. It is read from the folder, as a restore
    /// would, so it also falls if a file disappears or is damaged.
    private func restorableTime() -> UInt64? {
        let lastIncremental = copier?.progress.lastIncremental ?? .max
        for entry in copiedEntries.reversed() {
            guard let label = verifier.label(of: entry) else { continue }
            let reach = verifier.chain(of: label, through: lastIncremental).undamagedReach
            return reach < horizon ? reach : label.takenAt.milliseconds
        }
        return nil
    }

    private func report() async throws {
        let time = try await offload { self.restorableTime() }
        // The first full backup may take some minutes without an alarm.
        let isStarting = state.withLock { $0.failures.isEmpty } && startedAt.duration(to: .now) < .seconds(240)
        if time == nil, isStarting, copiedEntries.isEmpty { return }
        var request = ChangeSettingsRequest(lastBackupMilliseconds: time ?? 0)
        request.continuousBackups = true
        request.backupPath = series.path.absolutePath
        var failure = "the shard map has no node"
        for node in try await session.shardMap().nodeNames {
            do throws(ShardKVError) {
                _ = try await session.send(request, to: node, timeout: session.timeouts.read)
                return
            } catch { failure = CommandFailure(error).message }
        }
        throw CommandFailure("shardkv status does not know of the newest backups: \(failure)")
    }
}
