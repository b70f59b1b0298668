import Dispatch
import Glibc
import KVOperations
import Synchronization

/// The process between `shardkv lock` and its program. It can kill all the program's descendants even after
/// `shardkv lock` was killed.
///
/// It reads one-byte orders from a pipe: either `terminate`, or a signal to send to all descendants. When the pipe
/// closes, it kills them.
enum LockSupervisor {
    /// The first argument, which makes `shardkv` a supervisor.
    static let word = "__supervise"
    /// The order to send SIGTERM, and to kill the remaining descendants once the program has exited.
    static let terminate: UInt8 = 0

    /// Whether the order `terminate` has arrived. The mutex is held while signals are sent, so that the supervisor
    /// cannot exit after signalling only some of the descendants.
    private static let isTerminating = Mutex(false)

    /// Runs the program, and exits with its exit code.
    /// - Parameter words: the pipe's descriptor, the program's process group, the program and its arguments.
    static func run(_ words: [String]) throws(CommandFailure) -> Never {
        guard words.count > 2, let orders = Int32(words[0]), let group = pid_t(words[1]),
            fcntl(orders, F_SETFD, FD_CLOEXEC) == 0
        else { throw CommandFailure("\(word) is internal: use shardkv lock NAME -- COMMAND") }
        for number in [SIGINT, SIGTERM, SIGHUP] + ProcessTree.stopSignals { signal(number, SIG_IGN) }
        try ProcessTree.adoptOrphans()
        let program = try ProcessTree.spawn(words.dropFirst(2).map(RawArgument.bytes), group: group)
        DispatchQueue.global().async { follow(orders) }
        let exitCode = ProcessTree.wait(for: program).exitCode
        isTerminating.withLock { if $0 { ProcessTree.killAll() } }
        _exit(exitCode)
    }

    private static func follow(_ orders: Int32) {
        var order: UInt8 = 0
        while read(orders, &order, 1) == 1 {
            isTerminating.withLock { isTerminating in
                if order == terminate { isTerminating = true }
                ProcessTree.signalAll(order == terminate ? SIGTERM : Int32(order))
            }
        }
        isTerminating.withLock { _ in ProcessTree.killAll() }
    }
}
