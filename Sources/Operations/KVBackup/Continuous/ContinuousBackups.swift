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

/// `shardkv backup --follow` (rules A1 to A5 of docs/internals/change-capture.md). Its jobs run side by side, so that
/// none delays a round. Each logs its failures, and tries again.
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

    private enum IncrementalState {
        case running
        /// The last incremental backup lacked space, which only a new full backup can free.
        case blocked
        /// That full backup is complete.
        case resuming
    }

    private struct State {
        var lastIncremental: IncrementalBackup?
        var incrementals = IncrementalState.running
        /// The bytes to reserve if the last full backup did not fit. They are calculated between attempts.
        var reducedReservation: Int?
        /// Why the service must exit.
        var fatalFailure: CommandFailure?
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
    private let connector: ClusterConnector
    private let options: Options
    private let giveUpAfter: Duration
    private let log: @Sendable (String) -> Void
    private let series: BackupSeries
    private let cluster: String
    private let copier: OffSiteCopier?
    private let retention: BackupRetention
    private let startedAt = ContinuousClock.now
    private let state: Mutex<State>

    /// Waits until the cluster answers.
    /// - Parameter giveUpAfter: how long an attempt at a full backup may make no progress.
    /// - Throws: if the folder is in use, or the cluster refuses the connection permanently.
    package init(
        in directory: String,
        _ session: any TransferSession,
        _ connector: ClusterConnector,
        _ options: Options,
        giveUpAfter: Duration,
        log: @escaping @Sendable (String) -> Void
    ) async throws(CommandFailure) {
        let series = try BackupSeries(directory)
        let cluster = try await Self.waitForCluster(session, log: log)
        let time = await ClusterTime(session)
        self.series = series
        self.cluster = cluster
        self.session = session
        self.options = options
        self.log = log
        self.connector = connector
        self.giveUpAfter = giveUpAfter
        let copier = options.copyCommand.map {
            OffSiteCopier(CopyCommand(text: $0), for: series, of: cluster, now: time.milliseconds)
        }
        self.copier = copier
        let volume = BackupVolume(series.path, leavesMargin: true)
        retention = BackupRetention(
            series,
            of: cluster,
            on: volume,
            keep: options.keep,
            time: time,
            copier: copier,
            log: log
        )
        state = Mutex(State(lastIncremental: IncrementalBackupFolder(series.folder).newest(of: cluster)))
    }

    /// - Returns: the cluster's name.
    private static func waitForCluster(_ session: any TransferSession, log: (String) -> Void)
        async throws(CommandFailure) -> String
    {
        var loggedAt: ContinuousClock.Instant?
        while true {
            do throws(CommandFailure) { return try await ShardReader(session).clusterName() } catch {
                guard error.isTransient, !Task.isCancelled else { throw error }
                if loggedAt.map({ $0.duration(to: .now) >= reportInterval }) ?? true {
                    log("warning: waiting for the cluster: \(error.message)")
                    loggedAt = .now
                }
            }
            try? await Task.sleep(for: .seconds(1))
        }
    }

    /// Runs until the task is cancelled.
    /// - Throws: if the folder or the cluster is replaced, or the cluster refuses the credentials.
    package func run() async throws(CommandFailure) {
        try await requireOwnSeries()
        log("continuously backing up cluster \(cluster) to \(series.path)")
        for other in Set(BackupSeries.entries(in: series.path).compactMap(\.cluster)).subtracting([cluster]) {
            log(
                "warning: \(series.path) also has backups of another cluster, \(other), which are never deleted: "
                    + "restore them if that cluster was replaced, and then move them away"
            )
        }
        await perform(.survey)
        await perform(.incremental)
        wake(.fullBackup, .fullCopy, .report)
        // A task group would wait for a copy command, which can take hours.
        let tasks = [Job.survey, .incremental, .fullBackup, .incrementalCopy, .fullCopy, .report].map { job in
            Task { await self.repeatJob(job) }
        }
        defer { for task in tasks { task.cancel() } }
        while (try? await Task.sleep(for: .seconds(1))) != nil {
            try series.requireSameFolder()
            if let failure = state.withLock({ $0.fatalFailure }) { throw failure }
        }
    }

    // MARK: A replaced cluster

    /// Refuses to continue another cluster's series, so that an automatic restart cannot hide a replacement.
    private func requireOwnSeries() async throws(CommandFailure) {
        guard series.entries(of: cluster).isEmpty,
            let former = BackupSeries.entries(in: series.path).compactMap(\.cluster).last,
            IncrementalBackupFolder(series.folder).newest(of: former) != nil
        else { return }
        // The new cluster raises its alert only if it expects continuous backups.
        if let map = try? await session.shardMap(), let settings = await session.status(of: map).settings,
            !settings.continuousBackups
        {
            var request = ChangeSettingsRequest(lastBackupMilliseconds: settings.lastBackupMilliseconds)
            request.continuousBackups = true
            try? await record(request)
        }
        throw replacement(of: former, by: cluster)
    }

    private func requireSameCluster() async throws(CommandFailure) {
        var answer = await Self.clusterName(session)
        if case .failure = answer {
            // A session rejects the nodes of other clusters, so only a new one can tell a replacement from an outage.
            answer = try await connector.withSession { _ in
            } _: { session throws(CommandFailure) in
                await Self.clusterName(session)
            }
        }
        let failure: CommandFailure
        switch answer {
        case .success(let name):
            if name.isEmpty || name == cluster { return }
            failure = replacement(of: cluster, by: name)
        case .failure(let error):
            if error.isTransient { return }
            failure = CommandFailure(
                "cluster \(cluster) was replaced, or its credentials have changed: \(error.message)"
            )
        }
        state.withLock { $0.fatalFailure = failure }
        throw failure
    }

    private static func clusterName(_ session: any TransferSession) async -> Result<String, CommandFailure> {
        do throws(CommandFailure) { return .success(try await ShardReader(session).clusterName()) } catch {
            return .failure(error)
        }
    }

    private func replacement(of former: String, by new: String) -> CommandFailure {
        CommandFailure(
            "cluster \(former) was replaced by another cluster, \(new), which is not backed up. Restore the backups "
                + "in \(series.path) if you need them. Then move them out of that folder, and start the backups again"
        )
    }

    // MARK: Jobs

    private var now: UInt64 { retention.time.milliseconds }
    private var verifier: BackupVerifier { retention.verifier }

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
        if time.isKnown { retention.time = time }
        update(from: status, map)
    }

    private func update(from status: ClusterStatus, _ map: ShardMap) {
        let hadLoss = retention.reportsLoss
        retention.update(from: status, map)
        // The doubtful chain may now make room, so an earlier failure is no reason to wait.
        if hadLoss, !retention.reportsLoss { wake(.fullBackup) }
    }

    // MARK: Incremental backups

    /// The incremental backup that the next one continues. After a lack of space, the changes that the newest full
    /// backup contains are skipped, because they might never fit.
    private func incrementalToContinue() -> IncrementalBackup? {
        let (last, isBlocked) = state.withLock { ($0.lastIncremental, $0.incrementals != .running) }
        guard isBlocked, var previous = last, let label = retention.entries.last?.label else { return last }
        for (index, position) in zip(previous.pieces.indices, label.positions) {
            previous.pieces[index].position = max(previous.pieces[index].position, position)
        }
        return previous
    }

    /// With an outdated size, incremental backups could take the space that the next full backup needs.
    /// - Returns: the cluster's settings, if a node has answered.
    private func measureData() async throws -> SettingsReport? {
        var session = session
        let map = try await session.shardMap()
        // A node that hangs must not delay the incremental backup for long.
        session.timeouts.chosen = .seconds(2)
        let status = await session.status(of: map)
        update(from: status, map)
        return status.settings
    }

    private func takeIncremental() async throws {
        try await requireSameCluster()
        let settings = try await measureData()
        var reserved = retention.nextFullBytes
        if let reduced = state.withLock({ $0.reducedReservation }), retention.obtainableBytes < reserved {
            reserved = reduced
        }
        // The first file only records the positions, which the first full backup needs.
        let previous = incrementalToContinue()
        if previous == nil { reserved = 0 }
        let writer = try await IncrementalBackupWriter(
            ShardReader(session),
            of: cluster,
            after: previous,
            in: IncrementalBackupFolder(series.folder),
            time: retention.time,
            id: .random(in: 1 ... .max),
            settings: settings,
            requireRoom: { [reserved] in try self.requireRoom(for: $0, reservedForFullBackup: reserved) }
        )
        let (incremental, failures) = try await writer.run()
        state.withLock { state in
            state.lastIncremental = incremental
            state.incrementals = .running
        }
        wake(.incrementalCopy)
        if retention.needsNewChain || previous?.hasAllPositions != true { requestFullBackup() }
        let gapCount = zip(previous?.pieces ?? [], incremental.pieces).count { $1.since > $0.position }
        if gapCount > 0 {
            log("warning: \(gapCount) shards have a gap in their incremental backups until the next full backup")
        }
        if let first = failures.first {
            throw CommandFailure("\(failures.count) shards will be retried in the next incremental backup: \(first)")
        }
    }

    private func requireRoom(for bytes: Int, reservedForFullBackup reserved: Int) throws(CommandFailure) {
        let remaining = max(0, reserved - BackupVolume.bytes(at: series.unfinishedPath))
        if try retention.makeRoom(for: bytes + remaining) { return }
        state.withLock { $0.incrementals = .blocked }
        requestFullBackup()
        throw CommandFailure(
            "\(series.path) has no room for incremental backups until the next full backup is complete"
        )
    }

    // MARK: Full backups

    /// After a failed attempt, the next one still waits for its backoff.
    private func requestFullBackup() {
        if state.withLock({ $0.failures[.fullBackup] == nil }) { wake(.fullBackup) }
    }

    private func takeFullBackupIfDue() async throws {
        guard let (kind, reason) = try await offload({ self.dueFullBackup() }) else { return }
        var backup = Backup(session, Transfer(giveUpAfter: giveUpAfter), staleAllowed: false)
        backup.earlierPositions = { self.state.withLock { $0.lastIncremental?.pieces.map(\.position) ?? [] } }
        let finished: FinishedBackup
        do throws(CommandFailure) { finished = try await backup.add(to: retention, as: kind) } catch {
            let reduced = error.isVolumeFull ? retention.reducedReservation : nil
            state.withLock { $0.reducedReservation = reduced }
            throw error
        }
        state.withLock { state in
            state.reducedReservation = nil
            if state.incrementals == .blocked { state.incrementals = .resuming }
        }
        log("\(finished.recordCount) records in \(finished.path) (\(reason))")
        wake(.fullCopy, .report)
    }

    private func dueFullBackup() -> (kind: BackupSeries.Kind, reason: String)? {
        // The first incremental backup of a shard only records its position, so it continues no earlier full backup.
        // If it is blocked, an attempt reports how much space is needed.
        guard state.withLock({ $0.lastIncremental?.hasAllPositions == true || $0.incrementals == .blocked }) else {
            return nil
        }
        let entries = retention.entries
        let period = UInt64(options.every / .milliseconds(1))
        // The last scheduled backup may have been deleted for lack of space.
        guard let last = entries.last, let scheduled = entries.last(where: { $0.kind != .extra }) ?? entries.first,
            now / period <= scheduled.time / period
        else { return (.scheduled, "on schedule") }
        if state.withLock({ $0.incrementals == .blocked }) || retention.needsNewChain {
            return (.extra, "disk space is low")
        }
        guard Duration.milliseconds(now - min(now, last.time)) >= Self.fullSpacing else { return nil }
        if last.kind == .doubtful, !retention.reportsLoss {
            return (.extra, "the last full backup may lack acknowledged writes")
        }
        guard let label = verifier.label(of: last) else { return (.extra, "the last full backup is damaged") }
        return verifier.chain(of: label).reasonForFullBackup(fullBytes: last.bytes).map { (.extra, $0) }
    }

    // MARK: The monitored time

    private var copiedEntries: [BackupSeries.Entry] {
        retention.entries.filter { $0.kind != .doubtful && copier?.progress.fullBackups.contains($0.time) ?? true }
    }

    /// The time up to which all shards can be restored from copied files. It is read from the folder, as a restore
    /// would, so it also falls if a file disappears or is damaged.
    private func restorableTime() -> UInt64? {
        let lastIncremental = copier?.progress.lastIncremental ?? .max
        for entry in copiedEntries.reversed() {
            guard let label = verifier.label(of: entry), !label.isDoubtful else { continue }
            let reach = verifier.chain(of: label, through: lastIncremental).undamagedReach
            return reach < retention.horizon ? reach : label.takenAt.milliseconds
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
        let (start, isShort, isTight) = try await offload {
            (self.retention.windowStart(of: self.copiedEntries), self.retention.isShort, self.retention.isTight)
        }
        request.backupVolumeTight = isTight
        if let start {
            let window = Duration.milliseconds(now - min(now, start))
            request.firstBackupMilliseconds = start
            request.recoveryWindowShort = isShort && window / options.every < Double(options.keep - 1)
        }
        request.backupPath = series.path.absolutePath
        try await record(request)
    }

    private func record(_ request: ChangeSettingsRequest) async throws {
        do { try await session.changeSettings(request) } catch {
            throw CommandFailure("the newest backups could not be recorded for shardkv status: \(error.message)")
        }
    }
}
