package import NIOCore
internal import Synchronization

/// The registry of a cluster of several machines, in etcd.
package final class EtcdRegistry: Registry {
    /// Makes what encrypts one connection to a host.
    package typealias TLS = @Sendable (_ host: String) -> any ChannelHandler

    struct State {
        /// The member that answered last.
        var member = 0
        /// The greatest revision that was seen of each key.
        var revisions: [String: UInt64] = [:]
        /// R12: the last read missed one of them. Nothing is written until a read finds them all.
        var isOutdated = false
        /// The last write that is known.
        var newest: (key: String, revision: UInt64)?
    }

    package let location: String
    let endpoints: [EtcdAddress.Endpoint]
    let messages: EtcdMessages
    let timeout: Duration
    let tls: TLS?
    let state = Mutex(State())

    /// - Parameter timeout: for the answer of one member; its disk may be slow.
    package init(_ address: EtcdAddress, timeout: Duration = .seconds(2), tls: TLS? = nil) {
        self.tls = tls
        self.timeout = timeout
        location = "\(address)"
        endpoints = address.endpoints
        messages = EtcdMessages(prefix: address.prefix)
    }

    package func read() async throws(RegistryError) -> RegistrySnapshot {
        // Read the known revisions before the request, because answers may arrive out of order.
        let known = state.withLock(\.revisions)
        let answer = try await call("/v3/kv/range", messages.range(since: 0), isRepeatable: true)
        let entries = messages.entries(answer)
        let keptCount = entries.count { entry in known[entry.key].map { entry.revision >= $0 } ?? false }
        state.withLock { $0.isOutdated = keptCount < known.count }
        if keptCount < known.count { throw wentBack }
        learn(entries)
        return RegistrySnapshot(entries: entries, revision: answer.revision)
    }

    /// What was written after a revision, and perhaps more.
    func read(since revision: UInt64) async throws(RegistryError) -> RegistrySnapshot {
        guard let newest = state.withLock({ $0.isOutdated ? nil : $0.newest }) else { return try await read() }
        let range = messages.range(since: min(revision, newest.revision - 1))
        let answer = try await call("/v3/kv/range", range, isRepeatable: true)
        let entries = messages.entries(answer)
        guard entries.contains(where: { $0.key == newest.key && $0.revision >= newest.revision }) else {
            return try await read()
        }
        learn(entries)
        return RegistrySnapshot(entries: entries, revision: answer.revision)
    }

    package func replace(_ changes: [RegistryChange]) async throws(RegistryError) -> [RegistryOutcome] {
        if state.withLock(\.isOutdated) { _ = try await read() }
        var outcomes: [RegistryOutcome] = []
        while outcomes.count < changes.count {
            let part = Self.transaction(of: changes[outcomes.count...])
            do {
                outcomes += try await write(part)
            } catch {
                // What was written before the failure is lost to the caller.
                throw RegistryError(error.reason, error.message, isInDoubt: error.isInDoubt || !outcomes.isEmpty)
            }
        }
        return outcomes
    }

    private func write(_ changes: ArraySlice<RegistryChange>) async throws(RegistryError) -> [RegistryOutcome] {
        let body = messages.transaction(changes, newest: state.withLock(\.newest))
        let answer = try await call("/v3/kv/txn", body, isRepeatable: false)
        guard let outcomes = messages.outcomes(answer), outcomes.count == changes.count else { throw wentBack }
        for case (let change, .written(let revision)) in zip(changes, outcomes) {
            learn([RegistryEntry(key: change.key, value: [], revision: revision)])
        }
        return outcomes
    }

    /// As many changes as etcd takes in one transaction, at least one: by default 128 operations and 1.5 MiB, and
    /// each key once.
    private static func transaction(of changes: ArraySlice<RegistryChange>) -> ArraySlice<RegistryChange> {
        var keys: Set<String> = []
        var bytes = 0
        return changes.prefix { change in
            bytes += 2 * change.key.utf8.count + change.value.count + 64
            return (keys.isEmpty || keys.count < 100 && bytes < 1 << 20) && keys.insert(change.key).inserted
        }
    }

    /// No key is ever removed: a process that misses the last of these entries sees an older state.
    func learn(_ entries: [RegistryEntry]) {
        guard let last = entries.last else { return }
        state.withLock { state in
            for entry in entries { state.revisions[entry.key] = max(entry.revision, state.revisions[entry.key] ?? 0) }
            if last.revision > state.newest?.revision ?? 0 { state.newest = (last.key, last.revision) }
        }
    }

    package func ended(_ processes: [UInt64]) async -> Set<UInt64> { [] }

    package func begin(process: UInt64, node: String) async throws(RegistryError) {}
}
