import Dispatch
import Glibc
import KVOperations
import Synchronization

/// The program that `shardkv lock` runs. It never outlives the lock: it is killed when its task is cancelled or this
/// process dies.
final class LockedProgram: Sendable {
    private let arguments: [[UInt8]]
    /// The time between SIGTERM and SIGKILL.
    private let grace: Duration
    /// Whether the program gets its own process group. If standard input is a terminal, it stays in this process's
    /// group, because only the foreground group may read the terminal.
    private let hasOwnGroup = !StandardStream.input.isTerminal
    /// The pipe to the `LockSupervisor`, while the program runs.
    private let orders = Mutex<Int32?>(nil)

    init(_ arguments: [[UInt8]], grace: Duration) {
        self.arguments = arguments
        self.grace = grace
    }

    /// Forwards a signal to the program and its descendants.
    /// - Returns: false if the program is not running.
    func forward(_ number: Int32) -> Bool {
        // Do not forward SIGINT to a program in this process group, which has already received it from the terminal.
        if hasOwnGroup || number != SIGINT { send(UInt8(number)) }
        return orders.withLock { $0 != nil }
    }

    /// Runs the program until it exits. Cancelling the task terminates it.
    /// - Returns: the exit code, or 128 plus the number of the signal that killed the program.
    func run(environment: [String: String]) async throws(CommandFailure) -> Int32 {
        if Task.isCancelled { throw CommandFailure("the command was not started") }
        try ProcessTree.adoptOrphans()
        // Ignore Ctrl-Z. It would suspend the lock's renewals while the program, in its own group, kept running.
        if hasOwnGroup { for number in ProcessTree.stopSignals { signal(number, SIG_IGN) } }
        let supervisor = try startSupervisor(environment)
        defer { orders.withLock { if let pipe = $0.take() { close(pipe) } } }
        return await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                DispatchQueue.global().async {
                    let end = ProcessTree.wait(for: supervisor)
                    // If the supervisor was killed, this process has inherited the program and must kill it.
                    if end.isSignalled { ProcessTree.killAll() }
                    continuation.resume(returning: end.exitCode)
                }
            }
        } onCancel: {
            send(LockSupervisor.terminate)
            Task {
                try await Task.sleep(for: grace)
                send(UInt8(SIGKILL))
            }
        }
    }

    private func send(_ order: UInt8) {
        orders.withLock { if let pipe = $0 { _ = write(pipe, [order], 1) } }
    }

    private func startSupervisor(_ environment: [String: String]) throws(CommandFailure) -> pid_t {
        var ends: [Int32] = [0, 0]
        guard pipe(&ends) == 0 else { throw CommandFailure("cannot make a pipe: \(String(cString: strerror(errno)))") }
        _ = fcntl(ends[1], F_SETFD, FD_CLOEXEC)
        defer { close(ends[0]) }
        orders.withLock { $0 = ends[1] }
        let words = ["/proc/self/exe", LockSupervisor.word, "\(ends[0])", "\(hasOwnGroup ? 0 : getpgrp())"]
        // The supervisor gets its own process group, so that it survives a signal to this process's group.
        return try ProcessTree.spawn(words.map { Array($0.utf8) } + arguments, environment: environment, group: 0)
    }
}
