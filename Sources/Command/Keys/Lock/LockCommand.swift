import ArgumentParser
import Dispatch
import Glibc
import KVOperations
import ShardKV
import Synchronization

struct LockCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "lock",
        abstract: "Run a command while holding a lock.",
        usage: "shardkv lock <name> [--ttl <ttl>] [--wait <wait>] [<options>] -- <command> …",
        discussion: """
            Acquires the lock, renews it while the command runs, and then releases it. The command receives the \
            fencing token in SHARDKV_LOCK_TOKEN. If the lock is lost, the command receives SIGTERM, followed by \
            SIGKILL after 5% of the TTL. If shardkv is killed, the command is killed too. These signals reach all \
            descendants of the command, including daemons, unless they run as another user.

            The exit code is that of the command, except in the following cases.

            EXIT CODE
              2    an error not listed below
              75   the wait timed out
              76   the lock was lost
              127  the command cannot be run

            EXAMPLES
              shardkv lock migration -- ./migrate.sh
              shardkv lock nightly-report --wait 0 -- make report     # only one machine runs it
            """
    )

    @Argument(help: "The lock's key.")
    var name: String

    @Argument(parsing: .postTerminator, help: "The program to run, and its arguments.")
    var command: [String] = []

    @Option(help: "The lock holder's name, which is shown to waiting clients and by shardkv get.")
    var owner: String?

    @Option(help: "How long the lock remains held if the holder crashes.")
    var ttl = Duration.seconds(10)

    @Option(help: "How long to wait for the lock, such as 0, 30s or 5m. (default: no limit)")
    var wait: Duration?

    @OptionGroup var database: DatabaseOption

    @OptionGroup var options: ClientOptions

    func validate() throws {
        if command.isEmpty { throw ValidationError("Give the command after --: shardkv lock NAME -- COMMAND") }
        if ttl <= .zero { throw ValidationError("--ttl must be above 0") }
    }

    func run() async throws {
        // Allow a twentieth of the TTL between SIGTERM and SIGKILL. The lock is reported as lost a tenth of the TTL
        // before it expires, so the program is dead before anybody else can acquire it.
        let program = LockedProgram(command.map(RawArgument.bytes), grace: ttl / 20)
        let work = Task { [self] in try await hold(for: program) }
        let interruption = Atomic<Int32>(0)
        // Leave signals alone that are already ignored, as under nohup.
        let signals = [SIGINT, SIGTERM, SIGHUP].filter { unsafeBitCast(signal($0, SIG_IGN), to: Int.self) == 0 }
        let sources = signals.map { number in
            let source = DispatchSource.makeSignalSource(signal: number)
            source.setEventHandler {
                if program.forward(number) { return }
                interruption.store(number, ordering: .relaxed)
                work.cancel()
            }
            source.resume()
            return source
        }
        defer { for source in sources { source.cancel() } }
        let result = await work.result
        let number = interruption.load(ordering: .relaxed)
        let exitCode = number == 0 ? try result.get() : 128 + number
        if exitCode != 0 { throw CommandFailure("", exitCode: exitCode) }
    }

    /// Runs the program while holding the lock, and returns its exit code.
    private func hold(for program: LockedProgram) async throws -> Int32 {
        let configure = { (configuration: inout ShardKVClient.Configuration) in
            configuration.timeout = options.timeouts.plain
        }
        return try await options.withAccess(in: database, configure) { access in
            do {
                let key = RawArgument.bytes(of: name)
                return try await access.store.withLock(key, owner: owner, ttl: ttl, wait: wait) { lock in
                    try await program.run(environment: ["SHARDKV_LOCK_TOKEN": "\(lock.token)"])
                }
            } catch let error as ShardKVError where error.replicaFailures.isEmpty {
                if error.code == .aborted { throw CommandFailure(error.message, exitCode: 76) }
                guard error.isLockBusy else { throw error }
                throw CommandFailure(error.message, exitCode: 75)
            }
        }
    }
}
