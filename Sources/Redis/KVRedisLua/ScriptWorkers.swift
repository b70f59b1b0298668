import Glibc
import KVCore
package import KVRedisCommands

/// Runs the scripts of one event loop in a worker process, and replaces a worker that exceeds a limit.
///
/// The loop blocks while a script runs, and its scheduler charges that time to the script's caller. A *Run* is one
/// request with a batch of Redis commands.
///
/// A new worker takes a while to start. A caller with endless scripts would destroy each one as soon as it is ready,
/// and the others would find none. So a caller that has lost a worker runs only while a spare can replace the next.
package final class ScriptWorkers: ScriptRunner {
    /// How long the scripts of one Run may block the loop. It is a tenth of the default read lease, so that the
    /// heartbeats that renew the lease are not held up for too long.
    private static var runNanoseconds: UInt64 { 100_000_000 }
    /// How long the loop waits for a worker that is still starting. The Run is then retried.
    private static var startNanoseconds: UInt64 { 50_000_000 }
    /// A worker that misses the deadline with less CPU time than this was held up by the machine, not by its script.
    private static var starvedNanoseconds: UInt64 { 20_000_000 }
    /// A caller is not put on probation for a starved worker in which its scripts have used less CPU time than this.
    private static var blamelessNanoseconds: UInt64 { 2_000_000 }
    /// For how long after its last loss a caller needs a spare worker.
    private static var probationNanoseconds: UInt64 { 10_000_000_000 }

    private let supervisor: ScriptSupervisor
    private var worker: ScriptSupervisor.Worker?
    package private(set) var nanosecondsInRun: UInt64 = 0
    private var cpuTimeBeforeRun: StopwatchTime?
    private var cpuSample = (at: StopwatchTime.zero, time: StopwatchTime.zero)
    /// The last script that timed out for lack of CPU, and the total CPU time of its attempts. Such a script may be
    /// retried until the total reaches `starvedNanoseconds`, so that an endless loop is not retried forever.
    private var starved: (source: CopiedBytes, cpuNanoseconds: UInt64)?
    private var caller: UInt64 = 0
    /// When the probation ends, for each caller that has lost a worker.
    private var probations: [UInt64: StopwatchTime] = [:]

    package init(_ supervisor: ScriptSupervisor) { self.supervisor = supervisor }

    package func beginRun(of caller: UInt64) {
        self.caller = caller
        nanosecondsInRun = 0
        cpuTimeBeforeRun = nil
    }

    package func run(_ call: ScriptCall, in keyspace: any Keyspace, reply: ReplyWriter) throws(RunFailure) {
        let limit: ExceededLimit? = try withWorker(for: call.source) { channel throws(ExchangeFailure) in
            try ScriptExchange(call: call, keyspace: keyspace, reply: reply, channel: channel).run()
        }
        _ = takeStarvedTime(of: call.source)
        if let limit { throw .limit(limit) }
    }

    package func compileError(of source: Bytes) throws(RunFailure) -> String? {
        try withWorker(for: source) { channel throws(ExchangeFailure) -> String? in
            guard source.count <= channel.maxMessageBytes else { throw .tooLarge }
            channel.begin(.compile).add(source)
            var message = try channel.exchange()
            guard try message.kind() == .result else { throw .violation }
            var reply = ReplyReader(try message.bytes())
            return if case .error(let text) = reply.next() { text.text } else { nil }
        }
    }

    private func currentWorker() throws(RunFailure) -> ScriptSupervisor.Worker {
        let needsSpare = !probations.isEmpty && isOnProbation()
        if worker == nil {
            do { worker = try supervisor.take(waitingNanoseconds: needsSpare ? 0 : Self.startNanoseconds) } catch {
                throw .limit(ExceededLimit(.scriptWorker))
            }
        }
        guard let worker, !needsSpare || !supervisor.isStartingSpare() else { throw .scriptsBusy }
        return worker
    }

    private func isOnProbation() -> Bool {
        guard let end = probations[caller] else { return false }
        if StopwatchTime(of: CLOCK_MONOTONIC) < end { return true }
        probations[caller] = nil
        return false
    }

    /// Runs `body` under the time limit, and replaces the worker if that fails.
    private func withWorker<Result>(
        for source: Bytes,
        _ body: (Channel) throws(ExchangeFailure) -> Result
    ) throws(RunFailure) -> Result {
        let worker = try currentWorker()
        let start = StopwatchTime(of: CLOCK_MONOTONIC)
        // Reuse a sample of the worker's CPU time that is at most 1 ms old, because each sample costs a system call.
        if start.nanoseconds(since: cpuSample.at) > 1_000_000 {
            cpuSample = (start, StopwatchTime(of: worker.cpuClock))
        }
        let cpuStart = cpuTimeBeforeRun ?? cpuSample.time
        cpuTimeBeforeRun = cpuStart
        let allowed = Self.runNanoseconds - min(Self.runNanoseconds, nanosecondsInRun)
        worker.channel.deadline = start.later(byNanoseconds: allowed)
        defer {
            let spent = StopwatchTime(of: CLOCK_MONOTONIC).nanoseconds(since: start)
            nanosecondsInRun += spent
            supervisor.noteScript(nanoseconds: spent)
        }
        do {
            defer { worker.channel.clear() }
            return try body(worker.channel)
        } catch {
            let cpuTime = StopwatchTime(of: worker.cpuClock).nanoseconds(since: cpuStart)
            let loss = loss(of: source, after: error, cpuNanoseconds: cpuTime)
            self.worker = nil
            cpuSample.at = .zero
            if loss != .unavailable || cpuTime >= Self.blamelessNanoseconds {
                probations[caller] = start.later(byNanoseconds: Self.probationNanoseconds)
            }
            supervisor.discard(worker, because: loss)
            throw failure(after: loss)
        }
    }

    private func loss(of source: Bytes, after failure: ExchangeFailure, cpuNanoseconds: UInt64) -> ScriptSupervisor.Loss
    {
        switch failure {
        case .absent: return .unavailable
        case .exited, .tooLarge: return .memoryLimit
        case .violation: return .violation
        case .timedOut:
            let total = cpuNanoseconds + takeStarvedTime(of: source)
            guard total < Self.starvedNanoseconds else { return .timeLimit }
            starved = (CopiedBytes(source), total)
            return .unavailable
        }
    }

    private func takeStarvedTime(of source: Bytes) -> UInt64 {
        guard let last = starved, last.source.bytes.equals(source) else { return 0 }
        starved = nil
        return last.cpuNanoseconds
    }

    private func failure(after loss: ScriptSupervisor.Loss) -> RunFailure {
        switch loss {
        case .unavailable: .scriptsBusy
        case .timeLimit: .limit(ExceededLimit(.scriptTime, Int(Self.runNanoseconds / 1_000_000)))
        case .memoryLimit, .violation: .limit(ExceededLimit(.scriptMemory, supervisor.memoryBytes >> 20))
        }
    }
}
