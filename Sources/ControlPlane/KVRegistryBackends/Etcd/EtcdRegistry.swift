package import KVRegistry
internal import KVShardMap
package import NIOCore
internal import Synchronization

/// A registry in etcd, for clusters on several machines.
///
/// It reads all entries once, and caches them. After that it reads one key to learn whether anything has changed, and
/// then only the changes.
package final class EtcdRegistry: Registry {
    /// Creates the TLS handler for one connection to a host.
    package typealias TLS = @Sendable (_ host: String) -> any ChannelHandler

    /// A key, and the revision of its last write.
    typealias Write = (key: String, revision: UInt64)

    struct State {
        /// The member that answered last, and its Raft term.
        var member: Int
        var term: UInt64 = 0
        /// How long a request waits for one member before the next member gets it too.
        var hedgeTime = EtcdRegistry.hedgeTimes.lowerBound
        /// The cache of all entries. Its revision is that of its newest entry.
        var table = RegistryTable()
        /// The etcd revision up to which the cache is complete. Other users of etcd advance that revision too.
        var completeAt: UInt64 = 0
        /// Whether all entries must be read again: the cache is new, a key was deleted, or etcd was unreachable and may
        /// have been restored from a backup.
        var needsFullRead = true
        /// The greatest revision seen for each key.
        var revisions: [String: UInt64] = [:]
        /// Whether the last full read was older than `revisions`, which means that etcd was rolled back. Writes are
        /// refused until that is repaired (rule R12 in docs/internals/replication.md).
        var isOutdated = false
        /// The newest write that this process has seen.
        var newest: Write?
        var lastCheck: (at: ContinuousClock.Instant, failure: RegistryError?)?
        /// The watchers to signal when the cache or `member` changes.
        var listeners: [UInt64: AsyncStream<Void>.Continuation] = [:]
        var reportWait: (@Sendable (RegistryError) -> Void)?

        /// Adapts the hedging delay to the observed latency, so that a slow etcd gets each request only once.
        mutating func noteAnswer(after time: Duration) {
            let limits = EtcdRegistry.hedgeTimes
            hedgeTime = min(max(limits.lowerBound, time * 3, hedgeTime / 2), limits.upperBound)
        }
    }

    static let hedgeTimes = Duration.milliseconds(50)...Duration.seconds(1)

    /// How much later than a small request one with many entries is hedged, because etcd needs time for them.
    static let bulkTime = Duration.milliseconds(150)

    /// How long the result of `check` is cached.
    static let checkInterval = Duration.seconds(3)

    package let location: String
    let endpoints: [NodeAddress]
    /// One connection pool for each endpoint.
    let pools: [ConnectionPool]
    let messages: EtcdMessages
    let timeout: Duration
    let tls: TLS?
    let state: Mutex<State>

    /// - Parameter timeout: how long to wait for one member, allowing for a slow disk or an election.
    package init(_ address: EtcdAddress, timeout: Duration = .seconds(5), tls: TLS? = nil) {
        self.tls = tls
        self.timeout = timeout
        location = "\(address)"
        endpoints = address.endpoints
        pools = endpoints.map { _ in ConnectionPool() }
        messages = EtcdMessages(prefix: address.prefix)
        state = Mutex(State(member: .random(in: address.endpoints.indices)))
    }

    // MARK: Reads

    package func read() async throws(RegistryError) -> RegistrySnapshot {
        try await refresh()
        return snapshot(since: 0)
    }

    /// Sends a write whose condition is always false. It changes nothing, but needs a quorum with working disks and
    /// free space.
    package func check() async throws(RegistryError) {
        if let last = state.withLock({ $0.lastCheck }), ContinuousClock.now < last.at + Self.checkInterval {
            if let failure = last.failure { throw failure }
            return
        }
        let began = ContinuousClock.now
        let newest = state.withLock { $0.newest }
        do throws(RegistryError) {
            let answer = try await call("/v3/kv/txn", messages.trialWrite(reading: newest?.key)).answer
            let found = messages.entries(answer.responses.flatMap(\.pairs))
            try await catchUp(to: answer.revision, found: found.first, expected: newest)
            state.withLock { $0.lastCheck = (began, nil) }
        } catch {
            // Refresh the cache anyway, because an etcd that is out of space still serves reads.
            if !state.withLock({ $0.needsFullRead }) { try? await refresh() }
            if !Task.isCancelled { state.withLock { $0.lastCheck = (began, error) } }
            throw error
        }
    }

    /// Updates the cache with at least all writes that were committed before this call.
    func refresh() async throws(RegistryError) {
        let newest = state.withLock { $0.newest }
        let answer = try await read(messages.read(newest?.key))
        try await catchUp(to: answer.revision, found: messages.entries(answer.pairs).first, expected: newest)
    }

    /// Brings the cache up to date. It reads all entries if etcd lacks the write `expected`, and otherwise only the
    /// changes.
    /// - Parameter revision: etcd's current revision.
    /// - Parameter found: etcd's entry for the key of the write `expected`.
    private func catchUp(to revision: UInt64, found: RegistryEntry?, expected: Write?) async throws(RegistryError) {
        let (needsFullRead, completeAt, copied) = state.withLock {
            ($0.needsFullRead, $0.completeAt, $0.table.revision)
        }
        if needsFullRead || found?.revision ?? 0 < expected?.revision ?? 0 { return try await readAll() }
        if revision == completeAt { return }
        let answer = try await read(messages.range(since: copied), isBulk: true)
        take(messages.entries(answer.pairs), completeAt: answer.revision)
    }

    private func readAll() async throws(RegistryError) {
        // Read the known revisions before the request, because answers may arrive out of order.
        let known = state.withLock(\.revisions)
        // Use a longer timeout: etcd has just responded, and a busy one needs more time for thousands of entries.
        let answer = try await read(messages.range(since: 0), timeout: timeout * 6, isBulk: true)
        let entries = messages.entries(answer.pairs)
        let keptCount = entries.count { entry in known[entry.key].map { entry.revision >= $0 } ?? false }
        let isOutdated = keptCount < known.count
        state.withLock {
            $0.isOutdated = isOutdated
            $0.needsFullRead = isOutdated || $0.needsFullRead
        }
        if isOutdated { throw wentBack }
        take(entries, completeAt: answer.revision)
        state.withLock { $0.needsFullRead = $0.isOutdated }
    }

    private func read(
        _ range: String,
        timeout: Duration? = nil,
        isBulk: Bool = false
    ) async throws(RegistryError) -> EtcdAnswer {
        do throws(RegistryError) {
            return try await call("/v3/kv/range", range, timeout: timeout, isBulk: isBulk).answer
        } catch {
            // A read changes nothing, so it is never in doubt.
            throw RegistryError(error.reason, error.message)
        }
    }

    /// Adds entries to the cache. They must include every entry that the cache lacks up to etcd's `revision`.
    func take(_ entries: [RegistryEntry], completeAt revision: UInt64) {
        learn(entries)
        let listeners = state.withLock { state in
            // Give the table its newest entry's revision, not etcd's. Other users of etcd advance that revision too, so
            // it can go back after a restore that lost none of this cluster's writes.
            state.table.apply(RegistrySnapshot(entries: entries, revision: entries.last?.revision ?? 0))
            state.completeAt = revision
            return Array(state.listeners.values)
        }
        if !entries.isEmpty { for listener in listeners { listener.yield() } }
    }

    func snapshot(since revision: UInt64) -> RegistrySnapshot {
        state.withLock { RegistrySnapshot(entries: $0.table.entries(since: revision), revision: $0.table.revision) }
    }

    // MARK: Writes

    package func replace(_ changes: [RegistryChange]) async throws(RegistryError) -> [RegistryOutcome] {
        if state.withLock(\.isOutdated) { try await refresh() }
        var outcomes: [RegistryOutcome] = []
        while outcomes.count < changes.count {
            let part = Self.transaction(of: changes[outcomes.count...])
            do {
                outcomes += try await write(part)
            } catch {
                // If earlier transactions succeeded, the caller does not learn their outcomes, so the call is in doubt.
                throw RegistryError(error.reason, error.message, isInDoubt: error.isInDoubt || !outcomes.isEmpty)
            }
        }
        return outcomes
    }

    private func write(_ changes: ArraySlice<RegistryChange>) async throws(RegistryError) -> [RegistryOutcome] {
        let body = messages.transaction(changes, newest: state.withLock(\.newest))
        let (answer, wasRepeated) = try await call("/v3/kv/txn", body, isBulk: body.utf8.count > 16 << 10)
        guard var outcomes = messages.outcomes(answer), outcomes.count == changes.count else { throw wentBack }
        for (index, change) in changes.enumerated() where wasRepeated {
            // A conflict with the same value comes from an earlier copy of this request, so count it as written.
            if case .conflict(let entry?) = outcomes[index], entry.value == change.value,
                entry.revision > change.expected
            {
                outcomes[index] = .written(revision: entry.revision)
            }
        }
        for case (let change, .written(let revision)) in zip(changes, outcomes) {
            learn([RegistryEntry(key: change.key, value: [], revision: revision)])
        }
        return outcomes
    }

    /// Returns the longest prefix of the changes, at least one, that fits into one transaction. It stays below etcd's
    /// default limits of 128 operations and 1.5 MiB, and contains no key twice. It is smaller than those
    /// allow, so that the nodes act on the first views of a failover while etcd writes the others.
    private static func transaction(of changes: ArraySlice<RegistryChange>) -> ArraySlice<RegistryChange> {
        var keys: Set<String> = []
        var bytes = 0
        return changes.prefix { change in
            bytes += 2 * change.key.utf8.count + change.value.count + 64
            return (keys.isEmpty || keys.count < 48 && bytes < 1 << 20) && keys.insert(change.key).inserted
        }
    }

    /// Remembers the entries' revisions. No key is ever removed, so a later read that lacks one reveals a rollback.
    private func learn(_ entries: [RegistryEntry]) {
        guard let last = entries.last else { return }
        state.withLock { state in
            for entry in entries { state.revisions[entry.key] = max(entry.revision, state.revisions[entry.key] ?? 0) }
            if last.revision > state.newest?.revision ?? 0 { state.newest = (last.key, last.revision) }
        }
    }

    package func ended(_ processes: [UInt64]) async -> Set<UInt64> { [] }

    package func begin(process: UInt64, node: String) async throws(RegistryError) {}
}

extension EtcdRegistry: RegistryStore {
    package func reopened() throws(RegistryError) -> any Registry {
        EtcdRegistry(try EtcdAddress(location), timeout: timeout, tls: tls)
    }

    package func waitWhileUnavailable(_ report: (@Sendable (RegistryError) -> Void)?) {
        state.withLock { $0.reportWait = report }
    }
}
