import CSandbox
import Dispatch
import Glibc
import KVCore
import KVRedisCommands
import Synchronization

/// Starts and reaps a server's script workers on a thread of its own, so that an event loop rarely waits for one.
///
/// The thread starts when an event loop first asks for a worker. From then on, it keeps one spare worker ready.
package final class ScriptSupervisor: Sendable {
    /// Why a worker was killed.
    package enum Loss: String, CaseIterable, Sendable {
        case timeLimit = "time_limit"
        /// The worker exceeded its memory limit, or crashed.
        case memoryLimit = "memory_limit"
        case violation
        /// The worker was starved of CPU, or had exited before it received the request. The script is not at fault.
        case unavailable
    }

    package struct Statistics: Sendable {
        package var workers = 0
        package var scripts = 0
        /// The time for which event loops have waited for scripts.
        package var nanoseconds: UInt64 = 0
        package var losses: [Loss: Int] = [:]

        package init() {}
    }

    /// A confined child process. One thread uses it at a time: the supervisor's, or that of the loop that took it.
    struct Worker: @unchecked Sendable {
        let channel: Channel
        let cpuClock: clockid_t
        fileprivate let id: pid_t
        /// The bytes charged to the node's memory budget for this worker.
        fileprivate var chargedBytes = 0
    }

    struct StartFailure: Error, Equatable {
        let reason: String
    }

    private struct State {
        var hasThread = false
        var spare: Result<Worker, StartFailure>?
        var killed: [Worker] = []
        var statistics = Statistics()
    }

    /// How much a worker may allocate.
    let memoryBytes: Int

    private let noteMemory: @Sendable (_ change: Int) -> Void
    private let warn: @Sendable (String) -> Void
    private let state = Mutex(State())
    /// The thread waits for it without a timeout, which a `DispatchSemaphore` would measure by the wall clock.
    private let work = DispatchSemaphore(value: 0)
    private let isWoken = Atomic(false)

    /// - Parameter noteMemory: is called with each change in the bytes charged for workers. A worker is charged for its
    ///   memory at startup and, once an event loop takes it, for `memoryBytes` too.
    package init(
        memoryBytes: Int,
        noteMemory: @escaping @Sendable (_ change: Int) -> Void,
        warn: @escaping @Sendable (String) -> Void
    ) {
        self.memoryBytes = memoryBytes
        self.noteMemory = noteMemory
        self.warn = warn
    }

    package var statistics: Statistics { state.withLock { $0.statistics } }

    /// Returns whether `take` would have to wait for a worker to start.
    func isStartingSpare() -> Bool {
        guard state.withLock({ $0.spare == nil }) else { return false }
        // After a failure the thread waits for the next demand.
        wake()
        return true
    }

    /// Returns the spare worker, and starts a new spare. Returns nil if no worker is ready within that time.
    func take(waitingNanoseconds: UInt64) throws(StartFailure) -> Worker? {
        let end = StopwatchTime(of: CLOCK_MONOTONIC).later(byNanoseconds: waitingNanoseconds)
        while true {
            if let worker = try take() { return worker }
            guard StopwatchTime(of: CLOCK_MONOTONIC) < end else { return nil }
            usleep(1000)
        }
    }

    private func take() throws(StartFailure) -> Worker? {
        defer { wake() }
        return try state.withLock { state throws(StartFailure) in
            if !state.hasThread { try startThread() }
            state.hasThread = true
            guard var worker = try state.spare?.get() else { return nil }
            state.spare = nil
            worker.chargedBytes += memoryBytes
            noteMemory(memoryBytes)
            return worker
        }
    }

    func discard(_ worker: Worker, because loss: Loss) {
        kill(worker.id, SIGKILL)
        state.withLock {
            $0.killed.append(worker)
            $0.statistics.losses[loss, default: 0] += 1
        }
        wake()
    }

    func noteScript(nanoseconds: UInt64) {
        state.withLock {
            $0.statistics.scripts += 1
            $0.statistics.nanoseconds += nanoseconds
        }
    }

    /// Starts a dedicated thread. A pool's thread might exit, and the kernel kills a worker when the thread that
    /// spawned it does.
    private func startThread() throws(StartFailure) {
        var thread = pthread_t()
        let failure = pthread_create(
            &thread,
            nil,
            { Unmanaged<ScriptSupervisor>.fromOpaque($0!).takeRetainedValue().supervise() },
            Unmanaged.passRetained(self).toOpaque()
        )
        guard failure == 0 else { throw StartFailure(reason: String(cString: strerror(failure))) }
    }

    /// Asks the thread for one more round, however often it is called before that begins.
    private func wake() { if !isWoken.exchange(true, ordering: .sequentiallyConsistent) { work.signal() } }

    private func supervise() -> Never {
        var lastFailure: StartFailure?
        while true {
            work.wait()
            isWoken.store(false, ordering: .sequentiallyConsistent)
            for worker in state.withLock({ exchange(&$0.killed, with: []) }) { reap(worker) }
            if case .success = state.withLock({ $0.spare }) { continue }
            let spare = Result(catching: start)
            state.withLock { $0.spare = spare }
            guard case .failure(let failure) = spare else { continue }
            if exchange(&lastFailure, with: failure) != failure {
                warn("cannot start a script worker: \(failure.reason)")
            }
            sleep(1)
            state.withLock { $0.spare = nil }
        }
    }

    private func start() throws(StartFailure) -> Worker {
        var child = sandbox_child()
        var cpuClock = clockid_t()
        let failure = sandbox_spawn(ScriptWorker.command, "\(memoryBytes)", &child)
        guard failure == 0 else { throw StartFailure(reason: String(cString: strerror(failure))) }
        state.withLock { $0.statistics.workers += 1 }
        clock_getcpuclockid(child.id, &cpuClock)
        let channel = Channel(input: child.output, output: child.input, maxMessageBytes: memoryBytes / 4)
        channel.deadline = StopwatchTime(of: CLOCK_MONOTONIC).later(byNanoseconds: 30_000_000_000)
        var worker = Worker(channel: channel, cpuClock: cpuClock, id: child.id)
        var reason = "it did not answer"
        if var message = try? channel.receive(), (try? message.kind()) == .started,
            let fields = try? (message.number(), message.bytes().text)
        {
            (worker.chargedBytes, reason) = fields
        }
        noteMemory(worker.chargedBytes)
        if reason.isEmpty { return worker }
        kill(worker.id, SIGKILL)
        reap(worker)
        throw StartFailure(reason: reason)
    }

    private func reap(_ worker: Worker) {
        while waitpid(worker.id, nil, 0) < 0, errno == EINTR {}
        noteMemory(-worker.chargedBytes)
        state.withLock { $0.statistics.workers -= 1 }
    }
}
