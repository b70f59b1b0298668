package import KVRegistry
internal import Synchronization

/// A store for a registry, which can be opened again after it was emptied or rolled back.
package protocol RegistryStore: Registry {
    /// Returns another instance for the same location, which has read nothing yet.
    func reopened() throws(RegistryError) -> any Registry

    /// Makes all calls of this instance retry while the store cannot be reached, instead of failing.
    /// - Parameter report: receives each failure. Pass nil to turn the retries off.
    func waitWhileUnavailable(_ report: (@Sendable (RegistryError) -> Void)?)
}

/// A cluster's registry across its rebuilds (rule R19 of docs/internals/replication.md).
///
/// The store's key `generation` names the generation in force; without it, that is 0. The keys of a later generation N
/// begin with `N/`, so a rebuild overwrites nothing, takes effect with its last write, and is out of reach of a process
/// that still uses an earlier generation. This type hides the prefix, and adds the generation to each revision.
package final class GenerationalRegistry: Registry {
    private struct State {
        /// The instance of the store that is in use.
        var store: any Registry
        var generation = Generation(number: 0)
        /// Earlier generations are refused.
        var least: UInt64 = 0
        /// Whether `store` may remember writes that its location has lost, and so would refuse the next generation.
        var needsReopening = false
        /// The watchers to signal when the generation changes.
        var listeners: [UInt64: AsyncStream<Void>.Continuation] = [:]
        /// While this is set, the instance in use waits for an unreachable store.
        var reportWait: (@Sendable (RegistryError) -> Void)?

        var awaitsRebuild: Bool { generation.number < least }

        mutating func use(_ instance: any Registry) {
            store = instance
            needsReopening = false
            (instance as? any RegistryStore)?.waitWhileUnavailable(reportWait)
        }
    }

    /// The store as it was first opened.
    package let store: any Registry
    private let state: Mutex<State>

    package init(_ store: any Registry) {
        self.store = store
        state = Mutex(State(store: store))
    }

    package var location: String { store.location }

    /// Makes calls retry while the store cannot be reached, also after a rebuild. The calls that make a rebuild still
    /// fail, because an operator waits for their answer.
    /// - Parameter report: receives each failure. Pass nil to turn the retries off.
    package func waitWhileUnavailable(_ report: (@Sendable (RegistryError) -> Void)?) {
        state.withLock { state in
            state.reportWait = report
            for case let instance as any RegistryStore in [store, state.store] { instance.waitWhileUnavailable(report) }
        }
    }

    // MARK: The generation in force

    package func read() async throws(RegistryError) -> RegistrySnapshot {
        if state.withLock(\.needsReopening) {
            let reopened = try reopenStore()
            state.withLock { if $0.needsReopening { $0.use(reopened) } }
        }
        let source = state.withLock { $0.store }
        let stored: RegistrySnapshot
        do throws(RegistryError) { stored = try await source.read() } catch {
            state.withLock { if $0.awaitsRebuild, !error.isRetryable { $0.needsReopening = true } }
            throw error
        }
        let found = try Generation(in: stored, of: location)
        try state.withLock { state throws(RegistryError) in
            guard found.number >= max(state.least, state.generation.number) else { throw .awaitsRebuild }
            guard found.number > state.generation.number else { return }
            state.use(source)
            state.generation = found
            for listener in state.listeners.values { listener.yield() }
        }
        return found.contents(of: stored)
    }

    package func check() async throws(RegistryError) { try await current().store.check() }

    package func replace(_ changes: [RegistryChange]) async throws(RegistryError) -> [RegistryOutcome] {
        let (store, generation) = try await current()
        return try await store.replace(changes.map(generation.stored)).map(generation.outcome)
    }

    package func changes(since revision: UInt64) -> AsyncStream<RegistrySnapshot> {
        let (stream, sink) = AsyncStream.makeStream(of: RegistrySnapshot.self)
        let task = Task {
            while !Task.isCancelled { await followGeneration(since: revision, sink) }
            sink.finish()
        }
        sink.onTermination = { _ in task.cancel() }
        return stream
    }

    package func ended(_ processes: [UInt64]) async -> Set<UInt64> {
        await state.withLock { $0.store }.ended(processes)
    }

    package func begin(process: UInt64, node: String) async throws(RegistryError) {
        try await store.begin(process: process, node: node)
    }

    private func current() async throws(RegistryError) -> (store: any Registry, generation: Generation) {
        if state.withLock(\.awaitsRebuild) { _ = try await read() }
        return state.withLock { ($0.store, $0.generation) }
    }

    /// Passes on the changes of the generation in force, and returns when another one has replaced it.
    private func followGeneration(since revision: UInt64, _ sink: AsyncStream<RegistrySnapshot>.Continuation) async {
        let (signals, signal) = AsyncStream.makeStream(of: Void.self)
        let listener = UInt64.random(in: .min ... .max)
        let (store, generation) = state.withLock { state in
            state.listeners[listener] = signal
            return (state.store, state.generation)
        }
        defer { state.withLock { $0.listeners[listener] = nil } }
        await withTaskGroup(of: Void.self) { group in
            group.addTask { for await _ in signals { return } }
            group.addTask {
                for await stored in store.changes(since: generation.stored(revision)) {
                    let news = generation.contents(of: stored)
                    if !news.entries.isEmpty { sink.yield(news) }
                    if stored.entries.contains(where: { $0.key == Generation.key }) { _ = try? await self.read() }
                }
            }
            await group.next()
            group.cancelAll()
        }
    }

    // MARK: Rebuilding

    /// Makes all calls fail until the store has this generation, or a later one.
    package func reject(generationsBefore least: UInt64) {
        state.withLock { state in
            state.least = max(state.least, least)
            state.needsReopening = state.awaitsRebuild
        }
    }

    /// Forgets what has been read, so that the next read accepts a store that has lost writes. Rejected generations
    /// remain rejected. Only a process that has not registered may call this, and it must seek admission again.
    package func reopen() throws(RegistryError) {
        let reopened = try reopenStore()
        state.withLock { state in
            state.use(reopened)
            state.generation = Generation(number: 0)
        }
    }

    /// Reads what the store has now, however stale that is.
    package func inspect() async throws(RegistryError) -> [RegistryEntry] {
        try Self.entriesInForce(in: await reopenStore().read(), of: location)
    }

    /// Returns the entries of the generation in force, given all entries of a store.
    static func entriesInForce(in stored: RegistrySnapshot, of location: String) throws(RegistryError)
        -> [RegistryEntry]
    {
        try Generation(in: stored, of: location).contents(of: stored).entries
    }

    /// Writes the entries as a new generation, and puts it in force. They get new revisions.
    /// - Throws: if another rebuild has used this generation, or has finished a later one.
    package func install(_ entries: [RegistryEntry], generation number: UInt64) async throws(RegistryError) {
        let store = try reopenStore()
        let next = Generation(number: number)
        let stored = try await store.read()
        let conflict = RegistryError(.unavailable, "another rebuild has written to \(location)")
        guard try Generation(in: stored, of: location).number < number else { throw conflict }
        let contents = entries.map { next.stored(RegistryChange(key: $0.key, expected: 0, value: $0.value)) }
        let pointer = RegistryChange(
            key: Generation.key,
            expected: stored.entries.first { $0.key == Generation.key }?.revision ?? 0,
            value: Array(String(number).utf8)
        )
        for changes in [contents, [pointer]] {
            for case .conflict in try await store.replace(changes) { throw conflict }
        }
    }

    private func reopenStore() throws(RegistryError) -> any Registry {
        try (store as? any RegistryStore)?.reopened() ?? store
    }
}

/// Translates the keys and revisions of one generation from and to those of the store.
private struct Generation: Sendable {
    static let key = "generation"

    let number: UInt64
    private let prefix: String
    private let base: UInt64

    init(number: UInt64) {
        self.number = number
        prefix = number == 0 ? "" : "\(number)/"
        base = RegistryGeneration.base(of: number)
    }

    /// The generation that is in force in a store.
    init(in stored: RegistrySnapshot, of location: String) throws(RegistryError) {
        let text = stored.entries.first { $0.key == Self.key }.map { String(decoding: $0.value, as: UTF8.self) }
        guard let number = UInt64(text ?? "0"), number <= RegistryGeneration.last else {
            throw RegistryError(.unusable, "the entry \(Self.key) of \(location) is damaged")
        }
        self.init(number: number)
    }

    /// A revision of an earlier generation becomes 0, which matches no key that exists.
    func stored(_ revision: UInt64) -> UInt64 { revision - min(revision, base) }

    func stored(_ change: RegistryChange) -> RegistryChange {
        RegistryChange(key: prefix + change.key, expected: stored(change.expected), value: change.value)
    }

    func contents(of stored: RegistrySnapshot) -> RegistrySnapshot {
        RegistrySnapshot(entries: stored.entries.compactMap(entry), revision: base + stored.revision)
    }

    func outcome(_ stored: RegistryOutcome) -> RegistryOutcome {
        switch stored {
        case .written(let revision): .written(revision: base + revision)
        case .conflict(let current): .conflict(current.flatMap(entry))
        }
    }

    private func entry(_ stored: RegistryEntry) -> RegistryEntry? {
        guard stored.key.hasPrefix(prefix) else { return nil }
        let key = String(stored.key.dropFirst(prefix.count))
        guard key != Self.key, key.first?.isNumber == false else { return nil }
        return RegistryEntry(key: key, value: stored.value, revision: base + stored.revision)
    }
}
