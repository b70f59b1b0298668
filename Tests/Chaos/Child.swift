internal import Foundation
internal import Synchronization

/// A process that this one has started, and that ends with it whatever happens.
///
/// Foundation's `Process` does not suit: it crashes if threads start several at once, and it misses their ends.
final class Child: Sendable {
    /// Those that were not collected yet: no other process can have their numbers.
    private static let living = Mutex<Set<pid_t>>([])

    private let identifier: pid_t
    private let status = Mutex<Int32?>(nil)
    private let log: URL
    private let logBegin: Int

    /// - Parameter log: the process appends its output and its errors to this file.
    init(_ arguments: [String], environment: [String: String] = [:], log: URL) throws {
        self.log = log
        logBegin = (try? Data(contentsOf: log).count) ?? 0
        var actions = posix_spawn_file_actions_t()
        posix_spawn_file_actions_init(&actions)
        defer { posix_spawn_file_actions_destroy(&actions) }
        posix_spawn_file_actions_addopen(&actions, 0, "/dev/null", O_RDONLY, 0)
        posix_spawn_file_actions_addopen(&actions, 1, log.path, O_WRONLY | O_CREAT | O_APPEND, 0o644)
        posix_spawn_file_actions_adddup2(&actions, 1, 2)
        try Self.closeOtherFiles(&actions)
        var attributes = Self.defaultSignals()
        defer { posix_spawnattr_destroy(&attributes) }
        let variables = ProcessInfo.processInfo.environment.merging(environment) { $1 }.map { "\($0)=\($1)" }
        let (words, settings) = (Self.strings(arguments), Self.strings(variables))
        defer { for string in words + settings { free(string) } }
        identifier = try Self.living.withLock { living in
            var identifier: pid_t = 0
            let code = posix_spawnp(&identifier, arguments[0], &actions, &attributes, words, settings)
            if code != 0 { throw ChaosError("can't start \(arguments[0]): \(String(cString: strerror(code)))") }
            living.insert(identifier)
            return identifier
        }
    }

    var output: String { String(decoding: ((try? Data(contentsOf: log)) ?? Data()).dropFirst(logBegin), as: UTF8.self) }

    var isRunning: Bool {
        status.withLock { status in
            if status != nil { return false }
            var code: Int32 = 0
            let hasEnded = Self.living.withLock {
                waitpid(identifier, &code, WNOHANG) == identifier && $0.remove(identifier) != nil
            }
            if hasEnded { status = code }
            return !hasEnded
        }
    }

    var hasSucceeded: Bool { status.withLock { $0 == 0 } }

    func signal(_ number: Int32) { status.withLock { if $0 == nil { kill(identifier, number) } } }

    /// Waits for its end, and kills it if that takes too long.
    /// - Returns: whether it ended in time.
    @discardableResult
    func wait(seconds: Int = 60) async -> Bool {
        let deadline = ContinuousClock.now + .seconds(seconds)
        var isInTime = true
        while isRunning {
            if ContinuousClock.now > deadline || Task.isCancelled {
                isInTime = false
                signal(SIGKILL)
            }
            try? await Task.sleep(for: .milliseconds(10))
        }
        return isInTime
    }

    /// - Parameter last: runs when all have ended, and while no other can start.
    static func killAll(then last: () -> Void) {
        living.withLock { living in
            for identifier in living { kill(identifier, SIGKILL) }
            for identifier in living { waitpid(identifier, nil, 0) }
            last()
        }
    }

    private static func strings(_ texts: [String]) -> [UnsafeMutablePointer<CChar>?] {
        texts.map { strdup($0) } + [nil]
    }

    /// A child must not keep the sockets of the proxies open. Swift's Glibc does not declare this function.
    private static func closeOtherFiles(_ actions: inout posix_spawn_file_actions_t) throws {
        typealias CloseFrom = @convention(c) (UnsafeMutablePointer<posix_spawn_file_actions_t>, Int32) -> Int32
        guard let symbol = dlsym(nil, "posix_spawn_file_actions_addclosefrom_np") else {
            throw ChaosError("chaos needs glibc 2.34 or later")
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

struct ChaosError: Error, CustomStringConvertible {
    let description: String

    init(_ description: String) { self.description = description }
}
