public import ShardKV
internal import Synchronization

/// An in-memory `KeyValueStore` that replaces a `ShardKVClient` in an application's tests.
///
/// The store's clock advances only with `advance(by:)`, and `failNext` injects errors. The keys of a transaction need
/// the same `{tag}`, as they do in a cluster. Waits for locks and renewals of locks use the real clock.
/// ```swift
/// let store = InMemoryStore()
/// let sessions = Sessions(store: store)               // takes `any KeyValueStore`
/// let id = try await sessions.begin(user: "eve")
/// store.advance(by: .seconds(3600))                   // its time to live is over
/// #expect(try await sessions.user(of: id) == nil)
/// ```
public final class InMemoryStore: KeyValueStore {
    private struct Fault {
        var error: ShardKVError
        var isExecuted: Bool
    }

    private struct State {
        var contents = MemoryContents()
        var faults: [Fault] = []
        var lastNumber: UInt64 = 0
        /// The calls that wait for a change.
        var waiters: [UInt64: AsyncStream<Void>.Continuation] = [:]
        /// The tickets of the waiting claims, by the lock's key.
        var queues: [[UInt8]: Set<UInt64>] = [:]

        mutating func nextNumber() -> UInt64 {
            lastNumber += 1
            return lastNumber
        }
    }

    private let state = Mutex(State())

    /// An empty store.
    public init() {}

    /// Lets time pass, so that values expire.
    public func advance(by duration: Duration) { change { $0.contents.advance(by: duration) } }

    /// Makes the next call fail. Several injected errors are queued, and each fails one call.
    /// - Parameters:
    ///   - error: what the call throws.
    ///   - isExecuted: whether the call still takes effect, as when its response is lost. If so, `error` should be
    ///     indeterminate.
    public func failNext(with error: ShardKVError, isExecuted: Bool = false) {
        state.withLock { $0.faults.append(Fault(error: error, isExecuted: isExecuted)) }
    }

    /// How many keys have a value.
    public var count: Int { state.withLock { $0.contents.count } }

    /// How many callers wait for a lock.
    public func waiterCount(ofLock key: some ByteRepresentable) -> Int {
        state.withLock { $0.queues[key.bytes]?.count ?? 0 }
    }

    /// See `KeyValueStore`.
    public func get(_ key: [UInt8], options: ReadOptions) async throws(ShardKVError) -> [UInt8]? {
        try await getEntry(key, options: options)?.value
    }

    /// See `KeyValueStore`.
    public func getEntry(_ key: [UInt8], options: ReadOptions) async throws(ShardKVError) -> Entry? {
        if key.isEmpty { throw ShardKVError(.invalidArgument, "the key is empty") }
        return try await call { state.withLock { $0.contents.entry(key) } }?.omittingValue(options.omitsValue)
    }

    /// See `KeyValueStore`.
    public func perform(_ operation: KeyOperation, options: CallOptions) async throws(ShardKVError)
        -> KeyOperation.Outcome
    {
        try operation.check()
        return try await call { () throws(ShardKVError) in
            try change { state throws(ShardKVError) in try state.contents.perform(operation) }
        }
    }

    /// See `KeyValueStore`.
    public func commit(_ transaction: Transaction, options: CallOptions) async throws(ShardKVError)
        -> Transaction.Outcome
    {
        try transaction.check()
        return try await call { () throws(ShardKVError) in
            try change { state throws(ShardKVError) in try state.contents.commit(transaction) }
        }
    }

    /// See `KeyValueStore`.
    public func claim(_ claim: LockClaim, options: CallOptions) async throws(ShardKVError) -> LockClaim.Outcome {
        if claim.key.isEmpty { throw ShardKVError(.invalidArgument, "the key is empty") }
        return try await call { () throws(ShardKVError) in
            let ticket = state.withLock { state in
                let ticket = claim.ticket == 0 ? state.nextNumber() : claim.ticket
                state.queues[claim.key, default: []].insert(ticket)
                return ticket
            }
            defer { change { _ = $0.queues[claim.key]?.remove(ticket) } }
            let token = try await wait(atMost: claim.wait) { state -> Entry.Version? in
                let owner = state.contents.entry(claim.key)?.value
                guard owner == claim.owner || owner == nil && state.queues[claim.key]?.min() == ticket else {
                    return nil
                }
                state.contents.put(claim.key, claim.owner, ttl: claim.ttl)
                return state.contents.newestVersion
            }
            if let token { return .granted(token: token) }
            return .refused(owner: state.withLock { $0.contents.entry(claim.key)?.value ?? [] }, ticket: ticket)
        }
    }

    /// See `KeyValueStore`. One page has all keys, in no order.
    public func page(of scan: Scan.Position, timeout: Duration?) async throws(ShardKVError) -> Scan.Page {
        let items = try await call { state.withLock { $0.contents.items(withPrefix: scan.prefix) } }.map { key, entry in
            Scan.Item(key: key, entry: entry.omittingValue(!scan.withValues), valueBytes: entry.value.count)
        }
        return Scan.Page(items: items, next: nil)
    }

    /// See `KeyValueStore`.
    public func changes(of watch: Watch.Position) async throws(ShardKVError) -> Watch.Batch {
        let cursor = String(bytes: watch.cursor).flatMap { Entry.Version($0) }
        let batch = try await call { () throws(ShardKVError) in
            try await wait(atMost: .seconds(20)) { state -> Watch.Batch? in
                let start: Entry.Version? =
                    switch watch.start {
                    case .now: state.contents.newestVersion
                    case .existing: nil
                    case .after(let version): version
                    }
                let events = state.contents.events(of: watch, after: cursor ?? start)
                if events.isEmpty, cursor != nil { return nil }
                return Watch.Batch(events: events, cursor: String(state.contents.newestVersion).bytes)
            }
        }
        return batch ?? Watch.Batch(events: [], cursor: watch.cursor)
    }

    /// Runs one call, and throws the next injected error if there is one.
    private func call<Output>(_ body: () async throws(ShardKVError) -> Output) async throws(ShardKVError) -> Output {
        if Task.isCancelled { throw .cancelled }
        guard let fault = state.withLock({ $0.faults.isEmpty ? nil : $0.faults.removeFirst() }) else {
            return try await body()
        }
        if fault.isExecuted { _ = try await body() }
        throw fault.error
    }

    /// Changes the state, and wakes the calls that wait.
    private func change<Output: Sendable, Failure>(_ body: (inout State) throws(Failure) -> Output) throws(Failure)
        -> Output
    {
        defer { for waiter in state.withLock({ Array($0.waiters.values) }) { waiter.yield() } }
        return try state.withLock { state throws(Failure) in try body(&state) }
    }

    /// Calls `attempt` now and after each change, until it returns a value.
    /// - Returns: the value from `attempt`, or nil after a timeout.
    private func wait<Output: Sendable>(
        atMost duration: Duration,
        _ attempt: (inout State) -> Output?
    ) async throws(ShardKVError) -> Output? {
        let (changes, waiter) = AsyncStream<Void>.makeStream(bufferingPolicy: .bufferingNewest(1))
        let number = state.withLock { state in
            let number = state.nextNumber()
            state.waiters[number] = waiter
            return number
        }
        waiter.yield()
        let timer = Task {
            try? await Task.sleep(for: duration)
            waiter.finish()
        }
        defer {
            timer.cancel()
            state.withLock { $0.waiters[number] = nil }
        }
        for await _ in changes {
            if let output = state.withLock({ attempt(&$0) }) { return output }
        }
        if Task.isCancelled { throw .cancelled }
        return nil
    }
}

extension Entry {
    fileprivate func omittingValue(_ omits: Bool) -> Entry {
        omits ? Entry(value: [], ttl: ttl, version: version) : self
    }
}
