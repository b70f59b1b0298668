internal import KVAdmin
internal import KVCore

/// Runs asynchronous code of a server or a command in the simulation's thread and time. The task and its children take
/// their turns as events, and may wait only through `wait` or `sleep`. So a history stays deterministic.
final class SimulatedTask: TaskExecutor, TaskClock, @unchecked Sendable {
    /// The simulation has only one thread.
    private struct Unchecked<Value>: @unchecked Sendable { let value: Value }

    private static let origin = ContinuousClock.now

    unowned let cluster: SimulatedCluster
    let machine: String
    /// The server that runs the task, or nil for a command. The task stands still while that server hangs.
    private(set) weak var process: SimulatedProcess?
    private(set) var isFinished = false
    private(set) var isCancelled = false
    /// The step that has started a command.
    private let context: Steps.Context?
    private var task: Task<Void, Never>?
    private var jobs: [UnownedJob] = []
    private var isRunning = false
    /// For each open wait, the function that ends it without a result.
    private var waits: [Int: () -> Void] = [:]
    private var lastWait = 0

    /// Plans the task's first turn for the present moment.
    @discardableResult
    init(
        on machine: String,
        as process: SimulatedProcess? = nil,
        in cluster: SimulatedCluster,
        _ body: @escaping (SimulatedTask) async -> Void
    ) {
        self.cluster = cluster
        self.machine = machine
        self.process = process
        context = process == nil ? cluster.steps.current : nil
        cluster.tasks.removeAll(where: \.isFinished)
        cluster.tasks.append(self)
        task = Task.detached(executorPreference: self) { [self, body = Unchecked(value: body)] in
            await body.value(self)
            isFinished = true
            task = nil
        }
    }

    /// Ends all waits, and runs the task to its end.
    func cancel() {
        isCancelled = true
        task?.cancel()
        for (_, end) in waits.sorted(by: { $0.key < $1.key }) { end() }
        runJobs()
    }

    /// Suspends the caller until `begin` has passed a result to its argument. Later results are ignored.
    /// - Returns: nil if the task is cancelled.
    func wait<Value>(_ begin: (_ resume: @escaping (Value) -> Void) -> Void) async -> Value? {
        if isCancelled { return nil }
        lastWait += 1
        let number = lastWait
        let result: Unchecked<Value?> = await withUnsafeContinuation { continuation in
            let end: (Value?) -> Void = { [self] value in
                if waits.removeValue(forKey: number) != nil { continuation.resume(returning: Unchecked(value: value)) }
            }
            waits[number] = { end(nil) }
            begin(end)
        }
        return isCancelled ? nil : result.value
    }

    // MARK: TaskClock

    var now: ContinuousClock.Instant { Self.origin + .milliseconds(cluster.now - cluster.beginning) }
    var wall: WallTime { WallTime(milliseconds: cluster.wall(machine)) }

    func sleep(for duration: Duration) async throws {
        let milliseconds = UInt64(duration / .milliseconds(1))
        guard await wait({ resume in cluster.after(milliseconds) { resume(true) } }) == true else {
            throw CancellationError()
        }
    }

    // MARK: TaskExecutor

    func enqueue(_ job: consuming ExecutorJob) {
        jobs.append(UnownedJob(job))
        guard jobs.count == 1, !isRunning, !isCancelled else { return }
        cluster.after(0) { [self] in
            if let process, !isCancelled { process.whenAwake(runJobs) } else { runJobs() }
        }
    }

    /// Runs the task until it waits.
    func runJobs() {
        if exchange(&isRunning, with: true) { return }
        defer { isRunning = false }
        cluster.steps.within(context) {
            while !jobs.isEmpty { jobs.removeFirst().runSynchronously(on: asUnownedTaskExecutor()) }
        }
    }
}
