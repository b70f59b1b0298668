internal import Glibc
internal import KVRegistry

/// Tracks which processes are alive. Each node name has a file, which the process that serves as that node locks. The
/// kernel releases the lock when the process exits, even after a crash.
///
/// Each process appends a line such as `process 8123 pid 4711`, so the last line names the lock's holder.
struct NodeLocks: Sendable {
    /// Above this size the file is truncated, so it lists at most several hundred recent processes.
    private static let maxFileBytes = 32 << 10
    private static let suffix = ".lock"

    let folder: Folder

    /// Locks a node's file, and records the process in it.
    /// - Returns: the descriptor, which holds the lock until it is closed, or nil if another process holds the lock.
    func lock(node: String, process: UInt64) throws(RegistryError) -> Int32? {
        let name = Self.fileName(of: node)
        let file = folder.descriptor(of: name, O_RDWR | O_CREAT | O_APPEND)
        guard file >= 0 else { throw folder.failure("open", name) }
        guard flock(file, LOCK_EX | LOCK_NB) == 0 else {
            defer { close(file) }
            if errno == EWOULDBLOCK { return nil }
            throw folder.failure("lock", name)
        }
        if lseek(file, 0, SEEK_END) > Self.maxFileBytes { ftruncate(file, 0) }
        // Start with a newline, because a crash may have left the previous line incomplete.
        let line = "\nprocess \(process) pid \(getpid())\n"
        guard writeAll(Array(line.utf8), to: file) else {
            defer { close(file) }
            throw folder.failure("write", name)
        }
        return file
    }

    /// Returns the given processes that have certainly exited: their node's file is unlocked, or names a later process.
    func ended(_ processes: Set<UInt64>) -> Set<UInt64> {
        var ended: Set<UInt64> = []
        for name in (try? folder.names()) ?? [] {
            let lines = lines(of: name)
            guard let last = lines.last else { continue }
            ended.formUnion(lines.dropLast().map(\.process).filter(processes.contains))
            if processes.contains(last.process), !isLocked(name) {
                ended.insert(last.process)
            }
        }
        return ended
    }

    /// A description of the live process that has this node name, for messages.
    func holder(of node: String) -> String? {
        let name = Self.fileName(of: node)
        return isLocked(name) ? lines(of: name).last.map { "process \($0.pid)" } : nil
    }

    /// Descriptions of all live processes, such as "n1 (process 4711)", for messages.
    func holders() -> [String] {
        ((try? folder.names()) ?? []).sorted().filter(isLocked).map { name in
            "\(name.dropLast(Self.suffix.count)) (process \(lines(of: name).last?.pid ?? "unknown"))"
        }
    }

    func hasLivingProcess() -> Bool {
        ((try? folder.names()) ?? []).contains(where: isLocked)
    }

    private func lines(of name: String) -> [(process: UInt64, pid: Substring)] {
        // Any text after the last newline is still being written.
        let text = String(decoding: (try? folder.read(name)) ?? [], as: UTF8.self)
        return text.split(separator: "\n", omittingEmptySubsequences: false).dropLast().compactMap { line in
            let fields = line.split(separator: " ")
            guard fields.count == 4, let process = UInt64(fields[1]) else { return nil }
            return (process, fields[3])
        }
    }

    /// Returns true unless the file is certainly not locked.
    private func isLocked(_ name: String) -> Bool {
        let file = folder.descriptor(of: name, O_RDONLY)
        guard file >= 0 else { return true }
        defer { close(file) }
        return flock(file, LOCK_SH | LOCK_NB) != 0
    }

    private static func fileName(of node: String) -> String { PercentText.fileName(node) + suffix }
}
