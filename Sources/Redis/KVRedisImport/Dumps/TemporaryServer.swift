import Glibc
import KVCore
import KVOperations
import KVStatus

#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

/// A process of `valkey-server` or `redis-server` that loads a dump file. It listens only on a Unix socket
/// in a private directory, and never writes a dump of its own.
///
/// A shell runs it, and waits for the end of a pipe from this process. Then it removes the directory and kills the
/// server, so nothing is left even after `kill -9`.
final class TemporaryServer {
    private static let supervisor = """
        { "$1" "$2/config"; : >"$2/ended"; } >"$2/log" 2>&1 </dev/null &
        read -r _; rm -rf "$2"; kill -9 0
        """

    private let dump: DumpFile
    private let program: String
    private let directory: String
    private var pipeEnd: Int32 = -1
    private var shell: pid_t = 0

    /// - Parameter program: nil for the first of `valkey-server` and `redis-server` on the PATH.
    init(_ dump: DumpFile, program: String?) throws {
        self.dump = dump
        let candidates = program.map { [$0] } ?? ["valkey-server", "redis-server"]
        guard
            let found = candidates.first(where: {
                Shell.exitCode(of: "command -v \($0.quotedForShell) >/dev/null") == 0
            })
        else {
            throw CommandFailure(
                "cannot find \(candidates.joined(separator: " or ")), which is needed to read a dump: install it on "
                    + "this host, or give its path with --server-program"
            )
        }
        self.program = found
        let parent = getenv("TMPDIR").map { String(cString: $0) } ?? "/tmp"
        var template = Array("\(parent)/shardkv-import-XXXXXX".utf8CString)
        guard template.count < 100,
            let made = template.withUnsafeMutableBufferPointer({ mkdtemp($0.baseAddress!).map { String(cString: $0) } })
        else { throw CommandFailure("cannot use \(parent): set TMPDIR to a writable directory with a short path") }
        directory = made
        do { try configure() } catch {
            try? FileManager.default.removeItem(atPath: made)
            throw error
        }
        try start()
    }

    deinit {
        guard shell > 0 else { return }
        close(pipeEnd)
        while waitpid(shell, nil, 0) < 0, errno == EINTR {}
    }

    /// Waits until the server has all keys.
    func connect() async throws -> SourceServer {
        while true {
            try checkHealth()
            if let socket = try? Socket(path: "\(directory)/socket") {
                let server = SourceServer(socket, name: "\(program) with \(dump.path)")
                // A server refuses DBSIZE while it loads.
                if (try? server.require(command("DBSIZE"))) != nil {
                    try server.refresh()
                    return server
                }
            }
            try await Task.sleep(for: .milliseconds(100))
        }
    }

    /// Throws if the server has exited.
    func checkHealth() throws {
        guard access("\(directory)/ended", F_OK) == 0 else { return }
        let log = Self.lines(ofFile: "\(directory)/log").suffix(4).map(Self.message).joined(separator: "; ")
        throw CommandFailure(
            "\(program) has exited: \(log) (it needs memory for the data of \(dump.path), and must be at least as new "
                + "as the server that wrote it: see --server-program)"
        )
    }

    private static func lines(ofFile path: String) -> [String] {
        guard let file = fopen(path, "re") else { return [] }
        defer { fclose(file) }
        var bytes: [UInt8] = []
        var block = [UInt8](repeating: 0, count: 1 << 16)
        while case let count = fread(&block, 1, block.count, file), count > 0 { bytes += block[..<count] }
        return bytes.split(separator: UInt8(ascii: "\n")).map { String(decoding: $0, as: UTF8.self) }
    }

    /// A line of the log without its process, date and level.
    private static func message(of line: String) -> String {
        let words = line.split(separator: " ", maxSplits: 6)
        return words.count == 7 && words[5].count == 1 ? String(words[6]) : line
    }

    private func configure() throws {
        var lines = [
            "port 0", "unixsocket \(Self.quoted("\(directory)/socket".utf8))", "dir \(Self.quoted(directory.utf8))",
            "save \"\"", "databases 256",
        ]
        // Then Valkey also loads a dump of Redis 7.4 or later, unless that has a type which it does not know.
        let isValkey9 = "case $(\(program.quotedForShell) --version) in Valkey*\\ v=9.*) ;; *) exit 1 ;; esac"
        if Shell.exitCode(of: isValkey9) == 0 { lines.append("rdb-version-check relaxed") }
        guard symlink(dump.path, "\(directory)/dump.rdb") == 0 else { throw Socket.systemFailure() }
        guard let file = fopen("\(directory)/config", "we") else { throw Socket.systemFailure() }
        let text = lines.joined(separator: "\n") + "\n"
        fwrite(text, 1, text.utf8.count, file)
        guard fclose(file) == 0 else { throw Socket.systemFailure() }
    }

    private static func quoted(_ bytes: some Sequence<UInt8>) -> String {
        "\"" + bytes.map { ($0 < 16 ? "\\x0" : "\\x") + String($0, radix: 16) }.joined() + "\""
    }

    private func start() throws {
        var ends: [Int32] = [0, 0]
        guard pipe(&ends) == 0 else { throw Socket.systemFailure() }
        for end in ends { _ = fcntl(end, F_SETFD, FD_CLOEXEC) }
        defer { close(ends[0]) }
        pipeEnd = ends[1]
        var actions = posix_spawn_file_actions_t()
        posix_spawn_file_actions_init(&actions)
        defer { posix_spawn_file_actions_destroy(&actions) }
        posix_spawn_file_actions_adddup2(&actions, ends[0], 0)
        // The shell gets a process group of its own, which Ctrl-C does not reach, and which it kills in the end.
        var attributes = posix_spawnattr_t()
        var unblocked = sigset_t()
        posix_spawnattr_init(&attributes)
        defer { posix_spawnattr_destroy(&attributes) }
        posix_spawnattr_setsigmask(&attributes, &unblocked)
        posix_spawnattr_setflags(&attributes, Int16(POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETPGROUP))
        let words = ["sh", "-c", Self.supervisor, "sh", program, directory].map { (word: String) in strdup(word) }
        defer { for word in words { free(word) } }
        let code = posix_spawn(&shell, "/bin/sh", &actions, &attributes, words + [nil], environ)
        guard code == 0 else { throw CommandFailure("cannot run /bin/sh: \(String(cString: strerror(code)))") }
    }
}
