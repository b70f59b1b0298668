import KVCore
import KVWire
import Synchronization

/// Runs sequential code on the callbacks of a `NodeEnvironment`. It has no thread of its own: whoever ends a wait runs
/// the code up to the next one. So a server switches no threads for it, and a simulation stays deterministic.
///
/// The code must suspend only through `wait`.
final class NodeTask: TaskExecutor {
    private struct State {
        var job: UnownedJob?
        /// Ends the open wait without a result. Whoever takes it out resumes the task.
        var abort: (@Sendable () -> Void)?
        var isCancelled = false
    }

    private let state = Mutex(State())

    /// Runs `body` until it first waits.
    func start(_ body: @escaping @Sendable () async -> Void) {
        Task.detached(executorPreference: self, operation: body)
        run()
    }

    /// Makes the open wait and all later ones throw.
    func cancel() {
        let abort = state.withLock { state in
            state.isCancelled = true
            return state.abort.take()
        }
        abort?()
        run()
    }

    var isCancelled: Bool { state.withLock { $0.isCancelled } }

    /// Suspends the task until `begin` has passed a result to its argument, which it does once, on any thread.
    func wait<Value: Sendable>(_ begin: (_ resume: @escaping @Sendable (Value) -> Void) -> Void) async throws(RPCError)
        -> Value
    {
        let result: Value? = await withUnsafeContinuation { continuation in
            let isOpen = state.withLock { state in
                if !state.isCancelled { state.abort = { continuation.resume(returning: nil) } }
                return !state.isCancelled
            }
            guard isOpen else { return continuation.resume(returning: nil) }
            begin { [self] value in
                guard state.withLock({ $0.abort.take() != nil }) else { return }
                continuation.resume(returning: value)
                run()
            }
        }
        guard let result else { throw RPCError(.cancelled, "the node has stopped") }
        return result
    }

    func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        let earlier = state.withLock { exchange(&$0.job, with: job) }
        precondition(earlier == nil, "the task has no children")
    }

    private func run() {
        while let job = state.withLock({ $0.job.take() }) { job.runSynchronously(on: asUnownedTaskExecutor()) }
    }
}
