package import KVRegistry
internal import NIOPosix
internal import Synchronization

/// A registry for servers on one machine, stored as files in a directory. The directory is created if necessary.
package final class DirectoryRegistry: Registry {
    package let location: String
    private let log: Mutex<WriteLog>
    private let nodes: NodeLocks
    /// The process id and node name for which this process holds the node lock. The lock is held until the process
    /// exits.
    private let own = Mutex<(process: UInt64, node: String)?>(nil)

    /// - Parameter path: a directory on a local disk that is used for nothing else.
    package init(path: String) throws(RegistryError) {
        let folders = try RegistryFolders(path: path)
        location = RegistryLocation.resolved(path) ?? path
        log = Mutex(WriteLog(head: folders.head, writes: folders.writes))
        nodes = NodeLocks(folder: folders.nodes)
    }

    package func read() async throws(RegistryError) -> RegistrySnapshot {
        try await entries(since: 0)
    }

    package func check() async throws(RegistryError) {
        try await blocking { () throws(RegistryError) in
            try self.log.withLock { log throws(RegistryError) in try log.check() }
        }
    }

    package func replace(_ changes: [RegistryChange]) async throws(RegistryError) -> [RegistryOutcome] {
        try await blocking { () throws(RegistryError) in
            try self.log.withLock { log throws(RegistryError) in try log.replace(changes) }
        }
    }

    package func changes(since revision: UInt64) -> AsyncStream<RegistrySnapshot> {
        let watch = FolderWatch("\(location)/\(RegistryFolders.head)")
        let seen = Mutex(revision)
        return AsyncStream {
            while !Task.isCancelled {
                if let news = try? await self.entries(since: seen.withLock(\.self)), !news.entries.isEmpty {
                    seen.withLock { $0 = news.revision }
                    return news
                }
                await watch.next()
            }
            return nil
        }
    }

    package func ended(_ processes: [UInt64]) async -> Set<UInt64> {
        (try? await blocking { () throws(RegistryError) in self.nodes.ended(Set(processes)) }) ?? []
    }

    private func entries(since revision: UInt64) async throws(RegistryError) -> RegistrySnapshot {
        try await blocking { () throws(RegistryError) in
            try self.log.withLock { log throws(RegistryError) in
                try log.catchUp()
                return RegistrySnapshot(entries: log.table.entries(since: revision), revision: log.table.revision)
            }
        }
    }

    /// Runs blocking disk I/O on a thread pool.
    private func blocking<Result: Sendable>(
        _ work: @escaping @Sendable () throws(RegistryError) -> Result
    ) async throws(RegistryError) -> Result {
        do {
            return try await NIOThreadPool.singleton.runIfActive(work)
        } catch {
            throw error as? RegistryError ?? RegistryError(.unavailable, "the call was cancelled")
        }
    }
}

extension DirectoryRegistry {
    package func begin(process: UInt64, node: String) async throws(RegistryError) {
        // Retry for two seconds, because a process that was just killed may still hold its lock.
        for _ in 0..<100 {
            if try takeName(of: node, for: process) { return }
            do { try await Task.sleep(for: .milliseconds(20)) } catch { break }
        }
        throw alreadyRunning(node)
    }

    /// The error for a node whose lock another process holds.
    func alreadyRunning(_ node: String) -> RegistryError {
        let holder = nodes.holder(of: node) ?? "another process"
        return RegistryError(
            .nodeIsRunning,
            "node \(node) is already running, as \(holder); stop that process first, or start this one under another "
                + "name"
        )
    }

    /// Takes the node's lock, unless this process already holds it, and keeps it until the process exits.
    /// - Returns: false if another process holds the lock.
    func takeName(of node: String, for process: UInt64) throws(RegistryError) -> Bool {
        try own.withLock { own throws(RegistryError) in
            if let own { return own == (process, node) }
            guard try nodes.lock(node: node, process: process) != nil else { return false }
            own = (process, node)
            return true
        }
    }
}

extension DirectoryRegistry: RegistryStore {
    /// If the directory was replaced, this process takes its node's lock there too. Otherwise it would seem to have
    /// exited.
    package func reopened() throws(RegistryError) -> any Registry {
        let registry = try DirectoryRegistry(path: location)
        if let (process, node) = own.withLock({ $0 }) { _ = try registry.takeName(of: node, for: process) }
        return registry
    }

    /// Does nothing, because a directory is on this machine.
    package func waitWhileUnavailable(_ report: (@Sendable (RegistryError) -> Void)?) {}
}
