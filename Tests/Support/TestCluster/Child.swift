package import Foundation
internal import Synchronization

/// A process that this one has started. It keeps no file open here.
///
/// Foundation's `Process` does not suit: it leaks files, crashes once many are open, and misses the ends of processes.
package final class Child: Sendable {
    /// Those that were not collected yet: no other process can have their numbers.
    private static let living = Mutex<Set<pid_t>>([])

    package let identifier: pid_t
    private let status = Mutex<Int32?>(nil)
    private let log: URL
    private let logBegin: Int

    /// - Parameters:
    ///   - environment: what it gets beside this process's variables.
    ///   - log: the process appends its output to this file.
    ///   - errors: the file for standard error, or nil to use the log.
    package init(
        _ arguments: [String],
        environment: [String: String] = [:],
        directory: URL? = nil,
        input: URL = URL(filePath: "/dev/null"),
        log: URL,
        errors: URL? = nil
    ) throws {
        self.log = log
        logBegin = (try? FileManager.default.attributesOfItem(atPath: log.path)[.size] as? Int) ?? 0
        var actions = posix_spawn_file_actions_t()
        posix_spawn_file_actions_init(&actions)
        defer { posix_spawn_file_actions_destroy(&actions) }
        posix_spawn_file_actions_addopen(&actions, 0, input.path, O_RDONLY | O_NOCTTY, 0)
        let appends = O_WRONLY | O_CREAT | O_APPEND | O_NOCTTY
        posix_spawn_file_actions_addopen(&actions, 1, log.path, appends, 0o644)
        posix_spawn_file_actions_addopen(&actions, 2, (errors ?? log).path, appends, 0o644)
        try Self.closeOtherFiles(&actions)
        var attributes = Self.defaultSignals()
        defer { posix_spawnattr_destroy(&attributes) }
        let command = (directory.map { ["env", "--chdir", $0.path] } ?? []) + arguments
        let variables = ProcessInfo.processInfo.environment.merging(environment) { $1 }.map { "\($0)=\($1)" }
        let (words, settings) = (Self.strings(command), Self.strings(variables))
        defer { for string in words + settings { free(string) } }
        identifier = try Self.living.withLock { living in
            var identifier: pid_t = 0
            let code = posix_spawnp(&identifier, command[0], &actions, &attributes, words, settings)
            if code != 0 {
                throw HarnessError("can't start \(command[0]): \(String(cString: strerror(code)))")
            }
            living.insert(identifier)
            return identifier
        }
    }

    /// What it has written to its log.
    package var output: String {
        String(decoding: ((try? Data(contentsOf: log)) ?? Data()).dropFirst(logBegin), as: UTF8.self)
    }

    /// The exit code, or 128 plus the number of the signal that killed the process. It is nil while the process runs.
    package var exitCode: Int32? {
        status.withLock { status in
            var code: Int32 = 0
            let hasEnded =
                status == nil
                && Self.living.withLock {
                    waitpid(identifier, &code, WNOHANG) == identifier && $0.remove(identifier) != nil
                }
            if hasEnded { status = code & 0x7f == 0 ? code >> 8 : 128 + code & 0x7f }
            return status
        }
    }

    package var isRunning: Bool { exitCode == nil }
    package var hasSucceeded: Bool { exitCode == 0 }

    /// After SIGSTOP it waits until the process stands still: on a busy machine its threads run on for a while.
    package func signal(_ number: Int32) {
        status.withLock { status in
            guard status == nil, kill(identifier, number) == 0, number == SIGSTOP else { return }
            var change = siginfo_t()
            while waitid(P_PID, id_t(identifier), &change, WSTOPPED | WEXITED | WNOWAIT) != 0, errno == EINTR {}
        }
    }

    /// Waits for its end, and kills it if that takes too long.
    /// - Returns: whether it ended in time.
    @discardableResult
    package func wait(seconds: Int = 60) async -> Bool {
        let deadline = ContinuousClock.now + .seconds(seconds)
        var isInTime = true
        while isRunning {
            if ContinuousClock.now > deadline || Task.isCancelled {
                isInTime = false
                signal(SIGKILL)
            }
            try? await Task.sleep(for: .milliseconds(5))
        }
        return isInTime
    }

    /// Blocks the calling thread until it has ended.
    package func join() { while isRunning { usleep(1000) } }

    /// Ends it, also if it is stopped, and blocks until it has.
    package func end(by number: Int32 = SIGKILL) {
        signal(number)
        signal(SIGCONT)
        join()
    }

    /// - Parameter last: runs when all have ended, and while no other can start.
    package static func killAll(then last: () -> Void) {
        living.withLock { living in
            for identifier in living { kill(identifier, SIGKILL) }
            for identifier in living { waitpid(identifier, nil, 0) }
            last()
        }
    }

    private static func strings(_ texts: [String]) -> [UnsafeMutablePointer<CChar>?] {
        texts.map { strdup($0) } + [nil]
    }

    /// A child must not keep this process's sockets open. Swift's Glibc does not declare this function.
    private static func closeOtherFiles(_ actions: inout posix_spawn_file_actions_t) throws {
        typealias CloseFrom = @convention(c) (UnsafeMutablePointer<posix_spawn_file_actions_t>, Int32) -> Int32
        guard let symbol = dlsym(nil, "posix_spawn_file_actions_addclosefrom_np") else {
            throw HarnessError("the tests need glibc 2.34 or later")
        }
        _ = unsafeBitCast(symbol, to: CloseFrom.self)(&actions, 3)
    }

    private static func defaultSignals() -> posix_spawnattr_t {
        var attributes = posix_spawnattr_t()
        posix_spawnattr_init(&attributes)
        var signals = sigset_t()
        posix_spawnattr_setsigmask(&attributes, &signals)
        sigfillset(&signals)
        posix_spawnattr_setsigdefault(&attributes, &signals)
        posix_spawnattr_setflags(&attributes, Int16(POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF))
        return attributes
    }
}
