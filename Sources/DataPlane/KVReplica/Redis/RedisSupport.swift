import KVCore
package import KVMembership
package import KVMetadata
package import KVRedisCommands
package import KVStatus
import Synchronization

/// The cause of `Refusal.redisLimit`. Code outside this folder needs only its message.
package struct RedisLimitViolation: Equatable, Sendable {
    let limit: ExceededLimit

    package var message: String { limit.message }
}

/// A script that has exceeded a limit.
struct FailedScript: Equatable {
    let database: Int
    let sha: String
    let limit: ExceededLimit.Kind
}

/// The configuration that a server gives its node for Redis commands: their clocks, and a way to run Lua scripts. It
/// also counts how often each limit is exceeded.
package final class RedisSupport: Sendable {
    package typealias ScriptRunnerFactory = @Sendable () -> any ScriptRunner

    private struct Options {
        var shape = TreeShape.standard
        var clocks = RunClocks.stopped
        var makeScriptRunner: ScriptRunnerFactory?
    }

    private struct Report {
        let script: FailedScript
        var key: [UInt8]?
        var failedAt: MonotonicTime
        var loggedAt: MonotonicTime
    }

    /// The most failed scripts of one database that are reported at a time.
    private static var maxReports: Int { 4 }
    /// How long an exceeded limit stays among the node's problems.
    private static var reportMilliseconds: UInt64 { 600_000 }

    /// The uppercase name of each Redis command, indexed by the command's number.
    package static let commandNames = CommandTable.all.map { $0.name.uppercased() }

    package let subscribers: SubscriberDirectory
    private let node: String
    private let budget: MemoryBudget
    private let host: any HostClocks
    private let hits = Atomic(0)
    private let misses = Atomic(0)
    private let peakMemoryBytes = Atomic(0)
    private let options = Mutex(Options())
    private let exceeded = Mutex<[ExceededLimit.Kind: (count: Int, reportsUntil: MonotonicTime)]>([:])
    private let reports = Mutex<[Report]>([])
    private let crossings = Mutex<[Int: (count: UInt64, command: StaticString, at: MonotonicTime)]>([:])
    private let pipelines = Mutex<[Int: (count: UInt64, maxWriteCount: Int, at: MonotonicTime)]>([:])
    private let log: @Sendable (ReplicationEvent) -> Void

    package init(
        node: String,
        budget: MemoryBudget,
        clocks: any HostClocks,
        subscribers: SubscriberDirectory,
        log: @escaping @Sendable (ReplicationEvent) -> Void
    ) {
        self.log = log
        self.subscribers = subscribers
        self.node = node
        self.budget = budget
        host = clocks
    }

    /// Call this before the node makes its request handlers. Without it, scripts get an error.
    /// - Parameter makeScriptRunner: is called once for each event loop.
    package func configure(shape: TreeShape, clocks: RunClocks = .stopped, makeScriptRunner: ScriptRunnerFactory? = nil)
    {
        options.withLock { $0 = Options(shape: shape, clocks: clocks, makeScriptRunner: makeScriptRunner) }
    }

    /// Counts a change in the memory of the script workers, in bytes, in the node's budget.
    package func noteScriptMemory(change: Int) { budget.scripts.add(change, ordering: .relaxed) }

    /// Counts a command, transaction or script that a limit has failed.
    package func noteExceeded(_ kind: ExceededLimit.Kind) {
        let end = host.now + Self.reportMilliseconds
        exceeded.withLock { $0[kind] = (($0[kind]?.count ?? 0) + 1, end) }
    }

    @inline(__always)
    func count(_ lookups: RedisStatistics.Lookups) {
        if lookups.hits > 0 { hits.wrappingAdd(lookups.hits, ordering: .relaxed) }
        if lookups.misses > 0 { misses.wrappingAdd(lookups.misses, ordering: .relaxed) }
    }

    /// Counts a command of an ordinary database that would get CROSSSLOT in a sharded one.
    func noteCrossSlot(_ command: StaticString, in database: Int) {
        let now = host.now
        crossings.withLock { $0[database] = (($0[database]?.count ?? 0) + 1, command, now) }
    }

    package var crossSlotUses: [CrossSlotUse] {
        crossings.withLock { $0 }.sorted { $0.key < $1.key }.map { database, last in
            let age = host.now.milliseconds(since: last.at)
            return CrossSlotUse(database: database, count: last.count, command: "\(last.command)", ageMilliseconds: age)
        }
    }

    /// Counts a pipeline of an ordinary database that would wait for several flushes in a sharded one.
    package func noteCrossSlotPipeline(writeCount: Int, in database: Int) {
        let now = host.now
        pipelines.withLock { pipelines in
            let earlier = pipelines[database] ?? (0, 0, now)
            pipelines[database] = (earlier.count + 1, max(earlier.maxWriteCount, writeCount), now)
        }
    }

    package var crossSlotPipelines: [CrossSlotPipelines] {
        pipelines.withLock { $0 }.sorted { $0.key < $1.key }.map { database, seen in
            CrossSlotPipelines(
                database: database,
                count: seen.count,
                maxWrites: seen.maxWriteCount,
                ageMilliseconds: host.now.milliseconds(since: seen.at)
            )
        }
    }

    package func noteUsedMemory(bytes: Int) { peakMemoryBytes.max(bytes, ordering: .relaxed) }

    /// The statistics of INFO, as far as this object has them.
    package var statistics: RedisStatistics {
        var statistics = RedisStatistics()
        statistics.lookups.hits = hits.load(ordering: .relaxed)
        statistics.lookups.misses = misses.load(ordering: .relaxed)
        statistics.peakMemoryBytes = peakMemoryBytes.load(ordering: .relaxed)
        (statistics.channels, statistics.patterns) = subscribers.ownTopicCounts
        return statistics
    }

    /// How often each limit was exceeded since the node started.
    package var exceededCounts: [(limit: String, count: Int)] {
        let exceeded = exceeded.withLock { $0 }
        return ExceededLimit.Kind.allCases.map { ($0.rawValue, exceeded[$0]?.count ?? 0) }
    }

    /// Reports a failed script, and logs it at most once a minute. Only `failedScripts` shows the key.
    /// - Parameter key: the record that has most likely caused the failure.
    func note(_ script: FailedScript, key: [UInt8]?) {
        let now = host.now
        let key = script.limit.mayComeFromKey ? key : nil
        let isLogged = reports.withLock { reports in
            if let index = reports.firstIndex(where: { $0.script == script }) {
                reports[index].failedAt = now
                reports[index].key = key
                guard now >= reports[index].loggedAt + 60_000 else { return false }
                reports[index].loggedAt = now
                return true
            }
            // A client with ever new scripts must not hide those of the other databases, or flood the log.
            let own = reports.indices.filter { reports[$0].script.database == script.database }
            if own.count >= Self.maxReports, let oldest = own.min(by: { reports[$0].failedAt < reports[$1].failedAt }) {
                guard now >= reports[oldest].loggedAt + 60_000 else { return false }
                reports.remove(at: oldest)
            }
            reports.append(Report(script: script, key: key, failedAt: now, loggedAt: now))
            return true
        }
        guard isLogged else { return }
        log(.scriptFailed(sha: script.sha, database: script.database, limit: script.limit.rawValue))
    }

    private var recentReports: [Report] {
        reports.withLock { $0 }.filter { host.now < $0.failedAt + Self.reportMilliseconds }
    }

    /// The scripts that have recently exceeded a limit, with the first 256 bytes of their keys.
    package var failedScripts: [GetTopResponse.FailedScript] {
        recentReports.map {
            .init(sha: $0.script.sha, limit: $0.script.limit.rawValue, key: Array($0.key?.prefix(256) ?? []))
        }
    }

    package var problems: [Problem] {
        let now = host.now
        let recent = exceeded.withLock { $0 }.filter { now < $0.value.reportsUntil }.map(\.key.rawValue)
        let scripts = recentReports.map { report -> Problem in
            let script = report.script
            let remedy = script.limit.remedyForScript(hasKey: report.key != nil)
            return .scriptFails(
                at: node,
                sha: script.sha,
                database: script.database,
                limit: script.limit.rawValue,
                remedy: remedy
            )
        }
        return (recent.isEmpty ? [] : [.redisLimit(at: node, limits: recent.sorted())]) + scripts
    }

    package var shape: TreeShape { options.withLock { $0.shape } }
    var clocks: RunClocks { options.withLock { $0.clocks } }

    func makeScriptRunner() -> (any ScriptRunner)? { options.withLock { $0.makeScriptRunner }?() }
}
