import Dispatch
import Glibc
import Synchronization

/// The program that `shardkv lock` runs. It never outlives the lock: it ends with its task, and with this process.
final class LockedProgram: Sendable {
    private let arguments: [[UInt8]]
    /// The time between SIGTERM and SIGKILL.
    private let grace: Duration
    /// Only the foreground process group may read a terminal, so there the program stays in this process's group.
    private let hasOwnGroup = !StandardStream.input.isTerminal
    /// The argument for `kill`, while the program runs.
    private let target = Mutex<pid_t?>(nil)
    private static let stopSignals: [Int32] = [SIGTSTP, SIGTTIN, SIGTTOU]

    init(_ arguments: [[UInt8]], grace: Duration) {
        self.arguments = arguments
        self.grace = grace
    }

    /// Passes a signal on.
    /// - Returns: false = the program does not run.
    func forward(_ number: Int32) -> Bool {
        target.withLock { target in
            // A terminal sends its interrupt to the whole group.
            if let target, hasOwnGroup || number != SIGINT { kill(target, number) }
            return target != nil
        }
    }

    /// Runs the program to its end. Cancellation ends it.
    /// - Returns: its exit code, or 128 and the number of the signal that ended it.
    func run(environment: [String: String]) async throws(CommandFailure) -> Int32 {
        if Task.isCancelled { throw CommandFailure("the command was not started") }
        // If the parent has left this signal ignored, the system keeps no exit codes.
        signal(SIGCHLD, SIG_DFL)
        // Ctrl-Z would stop the renewals, and leave a program in another group running.
        if hasOwnGroup { for number in Self.stopSignals { signal(number, SIG_IGN) } }
        let process = try target.withLock { target throws(CommandFailure) in
            let process = try Self.spawn(arguments, environment: environment, hasOwnGroup: hasOwnGroup)
            target = hasOwnGroup ? -process : process
            return process
        }
        let watchdog: (process: pid_t, pipe: Int32)
        do { watchdog = try Self.startWatchdog(for: hasOwnGroup ? -process : process) } catch {
            _ = forward(SIGKILL)
            throw error
        }
        let exitCode = await withTaskCancellationHandler {
            await Self.wait(for: process)
        } onCancel: {
            _ = forward(SIGTERM)
            Task {
                try await Task.sleep(for: grace)
                _ = forward(SIGKILL)
            }
        }
        // Children may have outlived the program.
        if Task.isCancelled, hasOwnGroup { _ = forward(SIGKILL) }
        target.withLock { $0 = nil }
        kill(watchdog.process, SIGKILL)
        _ = await Self.wait(for: watchdog.process)
        close(watchdog.pipe)
        return exitCode
    }

    /// Starts a process that kills `target` when a pipe closes. The system closes it when this process dies.
    private static func startWatchdog(for target: pid_t) throws(CommandFailure) -> (process: pid_t, pipe: Int32) {
        var ends: [Int32] = [0, 0]
        guard pipe(&ends) == 0 else { throw CommandFailure("cannot make a pipe: \(String(cString: strerror(errno)))") }
        for end in ends { _ = fcntl(end, F_SETFD, FD_CLOEXEC) }
        defer { close(ends[0]) }
        let arguments = ["/bin/sh", "-c", "read -r line; kill -s KILL -- \(target) 2>/dev/null"].map { Array($0.utf8) }
        return (try spawn(arguments, hasOwnGroup: true, input: ends[0]), ends[1])
    }

    private static func wait(for process: pid_t) async -> Int32 {
        await withCheckedContinuation { continuation in
            DispatchQueue.global().async {
                var status: Int32 = 0
                while waitpid(process, &status, 0) < 0, errno == EINTR {}
                continuation.resume(returning: status & 0x7f == 0 ? status >> 8 & 0xff : 128 + status & 0x7f)
            }
        }
    }

    private static func spawn(
        _ arguments: [[UInt8]],
        environment: [String: String] = [:],
        hasOwnGroup: Bool,
        input: Int32? = nil
    ) throws(CommandFailure) -> pid_t {
        var (actions, attributes) = (posix_spawn_file_actions_t(), posix_spawnattr_t())
        posix_spawn_file_actions_init(&actions)
        posix_spawnattr_init(&attributes)
        defer {
            posix_spawn_file_actions_destroy(&actions)
            posix_spawnattr_destroy(&attributes)
        }
        if let input { posix_spawn_file_actions_adddup2(&actions, input, STDIN_FILENO) }
        // This process ignores some signals, and its threads block others.
        var signals = sigset_t()
        sigemptyset(&signals)
        posix_spawnattr_setsigmask(&attributes, &signals)
        for number in [SIGINT, SIGTERM, SIGHUP, SIGPIPE] + stopSignals { sigaddset(&signals, number) }
        posix_spawnattr_setsigdefault(&attributes, &signals)
        let flags = POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF | (hasOwnGroup ? POSIX_SPAWN_SETPGROUP : 0)
        posix_spawnattr_setflags(&attributes, Int16(flags))

        let words = arguments.map { strdup($0.map { CChar(bitPattern: $0) } + [0]) }
        let added = environment.map { strdup("\($0)=\($1)") }
        defer { for text in words + added { free(text) } }
        let inherited = (0...).lazy.map { environ[$0] }.prefix { $0 != nil }.filter { entry in
            !environment.keys.contains { String(cString: entry!).hasPrefix("\($0)=") }
        }
        var process: pid_t = 0
        let failure = posix_spawnp(
            &process,
            words[0]!,
            &actions,
            &attributes,
            words + [nil],
            Array(inherited) + added + [nil]
        )
        guard failure == 0 else {
            let message = "cannot run \(String(cString: words[0]!)): \(String(cString: strerror(failure)))"
            throw CommandFailure(message, exitCode: 127)
        }
        return process
    }
}
