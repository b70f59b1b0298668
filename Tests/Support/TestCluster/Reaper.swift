package import Foundation
internal import Synchronization

/// Cleans up after this process, however it ends: also after a crash or SIGKILL, when none of its own code runs.
package enum Reaper {
    /// The shells that wait. They are never collected, because they outlive this process.
    private static let shells = Mutex<[Child]>([])

    /// When this process has ended, kills these processes, and then removes these directories.
    /// - Parameter processes: children that nobody stops earlier, so that no other process can have their ids.
    package static func atExit(kill processes: [Int32], remove directories: [URL]) throws {
        // A shell reads from a pipe until its only writer, this process, is gone.
        let pipe = FileManager.default.temporaryDirectory.appending(path: "shardkv-\(UUID().uuidString)")
        guard mkfifo(pipe.path, 0o600) == 0, open(pipe.path, O_RDWR | O_CLOEXEC) >= 0 else {
            throw HarnessError("can't make the pipe \(pipe.path): \(String(cString: strerror(errno)))")
        }
        defer { unlink(pipe.path) }
        let identifiers = processes.map { "\($0)" }.joined(separator: " ")
        let script = #"trap '' HUP INT TERM; read -r _; kill -KILL \#(identifiers); sleep 1; rm -rf "$@""#
        let words = ["sh", "-c", script, "sh"] + directories.map(\.path)
        let shell = try Child(words, input: pipe, log: URL(filePath: "/dev/null"))
        shells.withLock { $0.append(shell) }
    }
}
