import CSubreaper
import Glibc
import KVOperations

/// The descendants of this process, whichever process group or session they have joined.
enum ProcessTree {
    static let stopSignals: [Int32] = [SIGTSTP, SIGTTIN, SIGTTOU]

    /// Makes this process a subreaper, so that it inherits descendants whose parents exit.
    static func adoptOrphans() throws(CommandFailure) {
        // If SIGCHLD were inherited as ignored, the kernel would discard the children's exit codes.
        signal(SIGCHLD, SIG_DFL)
        if become_subreaper() != 0 {
            throw CommandFailure(
                "cannot become the subreaper of the command's child processes: \(String(cString: strerror(errno)))"
            )
        }
    }

    /// Sends a signal to all descendants, parents first.
    /// - Returns: the processes that received the signal.
    @discardableResult
    static func signalAll(_ number: Int32) -> [pid_t] {
        var children = childrenByParent()
        var pending = children.removeValue(forKey: getpid()) ?? []
        var reached = [pid_t]()
        while let process = pending.popLast() {
            if kill(process, number) == 0 { reached.append(process) }
            pending += children.removeValue(forKey: process) ?? []
        }
        return reached
    }

    /// Kills all descendants, also those that are forked meanwhile.
    static func killAll() {
        var killed: Set<pid_t> = []
        while case let reached = signalAll(SIGKILL), !killed.isSuperset(of: reached) { killed.formUnion(reached) }
    }

    /// Blocks until a child has exited, and reaps orphans meanwhile.
    /// - Returns: its exit code, which is 128 plus the signal's number if a signal ended it.
    static func wait(for child: pid_t) -> (exitCode: Int32, isSignalled: Bool) {
        var status: Int32 = 0
        while case let ended = waitpid(-1, &status, 0), ended != child, ended > 0 || errno == EINTR {}
        return status & 0x7f == 0 ? (status >> 8 & 0xff, false) : (128 + status & 0x7f, true)
    }

    private static func childrenByParent() -> [pid_t: [pid_t]] {
        var paths = glob_t()
        defer { globfree(&paths) }
        guard glob("/proc/[0-9]*/stat", GLOB_NOSORT, nil, &paths) == 0 else { return [:] }
        var children: [pid_t: [pid_t]] = [:]
        for index in 0..<Int(paths.gl_pathc) {
            let file = open(paths.gl_pathv[index]!, O_RDONLY | O_CLOEXEC)
            guard file >= 0 else { continue }
            defer { close(file) }
            // The line is "pid (name) state parent …", and the name may have any bytes.
            var line = [UInt8](repeating: 0, count: 128)
            guard read(file, &line, 128) > 0, let nameEnd = line.lastIndex(of: UInt8(ascii: ")")) else { continue }
            func number(_ bytes: ArraySlice<UInt8>) -> pid_t? {
                pid_t(String(decoding: bytes.prefix { $0 != UInt8(ascii: " ") }, as: UTF8.self))
            }
            guard let process = number(line[...]), let parent = number(line.dropFirst(nameEnd + 4)) else { continue }
            children[parent, default: []].append(process)
        }
        return children
    }

    /// - Parameter group: the process group to join, or 0 to create a new one.
    static func spawn(
        _ arguments: [[UInt8]],
        environment: [String: String] = [:],
        group: pid_t
    ) throws(CommandFailure) -> pid_t {
        var attributes = posix_spawnattr_t()
        posix_spawnattr_init(&attributes)
        defer { posix_spawnattr_destroy(&attributes) }
        posix_spawnattr_setpgroup(&attributes, group)
        // Reset the child's signals, which would otherwise inherit those that this process ignores or blocks.
        var signals = sigset_t()
        sigemptyset(&signals)
        posix_spawnattr_setsigmask(&attributes, &signals)
        for number in [SIGINT, SIGTERM, SIGHUP, SIGPIPE] + stopSignals { sigaddset(&signals, number) }
        posix_spawnattr_setsigdefault(&attributes, &signals)
        let flags = POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF | POSIX_SPAWN_SETPGROUP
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
            nil,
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
