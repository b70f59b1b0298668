internal import Foundation

/// Runs this program in a process of its own, because a history may crash or hang it.
struct Worker {
    enum End: Equatable {
        case exit(Int32)
        case crash(signal: Int32)
        /// No simulated time passes in this history.
        case hang(seed: UInt64)
        /// The supervisor has heard enough.
        case stopped
    }

    private static let sampleMilliseconds: Int32 = 500

    let arguments: [String]
    let detail: Journal.Detail
    /// For how long a history may be silent. Only the seconds count in which the worker computes or is blocked, so a
    /// busy machine causes no hang.
    let hangSeconds: Double

    /// A worker that tells its steps prints nothing, and gives no backtrace.
    private var isQuiet: Bool { detail == .steps }

    /// Blocks until the process has ended.
    /// - Parameter take: gets each entry of the journal, and returns false to end the process.
    /// - Returns: also the last message of Swift's runtime, if the worker is quiet.
    func run(_ take: (Journal.Entry) -> Bool) -> (end: End, message: String?) {
        let (process, journal) = spawn()
        defer { close(journal) }
        var message: String?
        let early = read(journal, of: process) { line in
            if let entry = Journal.Entry(line) { return take(entry) }
            if line.contains("Fatal error") || line.contains(" failed") { message = line }
            return true
        }
        if early != nil { kill(process, SIGKILL) }
        var status: Int32 = 0
        while waitpid(process, &status, 0) < 0, errno == EINTR {}
        return (early ?? (status & 0x7f == 0 ? .exit(status >> 8) : .crash(signal: status & 0x7f)), message)
    }

    private func spawn() -> (process: pid_t, journal: Int32) {
        var ends: [Int32] = [0, 0]
        guard pipe(&ends) == 0 else { fatalError("can't make a pipe: error \(errno)") }
        defer { close(ends[1]) }
        var actions = posix_spawn_file_actions_t()
        posix_spawn_file_actions_init(&actions)
        defer { posix_spawn_file_actions_destroy(&actions) }
        posix_spawn_file_actions_addclose(&actions, ends[0])
        posix_spawn_file_actions_adddup2(&actions, ends[1], Journal.descriptor)
        var environment = ProcessInfo.processInfo.environment
        if isQuiet {
            posix_spawn_file_actions_addopen(&actions, STDOUT_FILENO, "/dev/null", O_WRONLY, 0)
            posix_spawn_file_actions_adddup2(&actions, Journal.descriptor, STDERR_FILENO)
            environment["SWIFT_BACKTRACE"] = "enable=no"
        }
        let words = Self.strings([CommandLine.arguments[0], "--journal", detail.rawValue] + arguments)
        let variables = Self.strings(environment.map { "\($0)=\($1)" })
        defer { for string in words + variables { free(string) } }
        var process: pid_t = 0
        let code = posix_spawn(&process, "/proc/self/exe", &actions, nil, words, variables)
        guard code == 0 else { fatalError("can't start a worker: error \(code)") }
        return (process, ends[0])
    }

    private static func strings(_ texts: [String]) -> [UnsafeMutablePointer<CChar>?] {
        texts.map { strdup($0) } + [nil]
    }

    /// - Returns: nil if the process has ended by itself.
    private func read(_ journal: Int32, of process: pid_t, _ take: (_ line: String) -> Bool) -> End? {
        var clock = BusyClock(process: process)
        var nextSample = ContinuousClock.now + .milliseconds(Self.sampleMilliseconds)
        var lastHeard: [UInt64: Double] = [:]
        var buffer = [UInt8](repeating: 0, count: 1 << 16)
        var input: ArraySlice<UInt8> = []
        while true {
            var request = pollfd(fd: journal, events: Int16(POLLIN), revents: 0)
            if poll(&request, 1, Self.sampleMilliseconds) > 0 {
                let count = Foundation.read(journal, &buffer, 1 << 16)
                if count == 0 { return nil }
                input = ArraySlice(Array(input) + buffer.prefix(max(0, count)))
            }
            while let end = input.firstIndex(of: UInt8(ascii: "\n")) {
                let line = String(decoding: input[..<end], as: UTF8.self)
                input = input[(end + 1)...]
                if let entry = Journal.Entry(line) { lastHeard[entry.seed] = entry.kind == .end ? nil : clock.seconds }
                if !take(line) { return .stopped }
            }
            guard .now >= nextSample else { continue }
            if let hung = lastHeard.first(where: { clock.seconds > $0.value + hangSeconds }) {
                return .hang(seed: hung.key)
            }
            nextSample = .now + .milliseconds(Self.sampleMilliseconds)
            clock.sample(after: Double(Self.sampleMilliseconds) / 1000)
        }
    }
}

/// Counts the CPU time of a process, and the time in which all its threads sleep. It stands still while the process
/// waits for a core.
private struct BusyClock {
    let process: pid_t
    private var cpuSeconds = 0.0
    private var blockedSeconds = 0.0

    init(process: pid_t) { self.process = process }

    var seconds: Double { cpuSeconds + blockedSeconds }

    mutating func sample(after interval: Double) {
        let ticks = Self.fields(of: "/proc/\(process)").dropFirst(11).prefix(2).compactMap { Double($0) }.reduce(0, +)
        let used = ticks / Double(sysconf(Int32(_SC_CLK_TCK)))
        guard used <= cpuSeconds else {
            cpuSeconds = used
            return
        }
        let threads = (try? FileManager.default.contentsOfDirectory(atPath: "/proc/\(process)/task")) ?? []
        let isBlocked = threads.allSatisfy { Self.fields(of: "/proc/\(process)/task/\($0)").first == "S" }
        if isBlocked { blockedSeconds += interval }
    }

    /// The fields of a file `stat` that follow the name. The first is the state, and the 12th and 13th are CPU times.
    private static func fields(of folder: String) -> [Substring] {
        let data = (try? FileHandle(forReadingAtPath: "\(folder)/stat")?.readToEnd()) ?? Data()
        return String(decoding: data, as: UTF8.self).split(separator: ")").last?.split(separator: " ") ?? []
    }
}
