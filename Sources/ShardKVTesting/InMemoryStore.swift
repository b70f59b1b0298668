public import ShardKV
internal import Synchronization

/// A store in the memory of this process: takes the place of a `ShardKVClient` in tests of programs that use one.
///
/// Its time stands still until a test moves it. It fails when a test tells it to.
/// ```swift
/// let store = InMemoryStore()
/// let sessions = Sessions(store: store)               // takes `any KeyValueStore`
/// let id = try await sessions.begin(user: "eve")
/// store.advance(by: .seconds(3600))                   // its time to live is over
/// #expect(try await sessions.user(of: id) == nil)
/// ```
public final class InMemoryStore: KeyValueStore {
    private struct Record {
        var value: [UInt8]
        var version: Entry.Version
        /// Nil = never expires.
        var deadline: Duration?
    }

    private struct Fault {
        var error: ShardKVError
        var isExecuted: Bool
    }

    private struct State {
        var records: [[UInt8]: Record] = [:]
        var newestVersion: Entry.Version = 0
        var now = Duration.zero
        var faults: [Fault] = []

        func record(_ key: [UInt8]) -> Record? {
            guard let record = records[key] else { return nil }
            return record.deadline.map { $0 <= now } ?? false ? nil : record
        }

        func holds(_ condition: WriteOptions.Condition, for key: [UInt8]) -> Bool {
            switch condition {
            case .none: true
            case .absent: record(key) == nil
            case .version(let version): record(key)?.version == version
            }
        }
    }

    private let state = Mutex(State())

    /// An empty store.
    public init() {}

    /// Lets time pass, so that values expire.
    public func advance(by duration: Duration) { state.withLock { $0.now += duration } }

    /// Lets the next call fail; of several, each one call.
    /// - Parameter isExecuted: the call has its effect all the same, as when its answer is lost. Then `error` should be
    ///   indeterminate.
    public func failNext(with error: ShardKVError, isExecuted: Bool = false) {
        state.withLock { $0.faults.append(Fault(error: error, isExecuted: isExecuted)) }
    }

    /// How many keys have a value.
    public var count: Int { state.withLock { state in state.records.keys.count { state.record($0) != nil } } }

    /// See `KeyValueStore`.
    /// - Throws: INVALID_ARGUMENT for invalid arguments; otherwise see `ShardKVError`.
    public func get(_ key: [UInt8], options: ReadOptions) async throws(ShardKVError) -> [UInt8]? {
        try await getEntry(key, options: options)?.value
    }

    /// See `KeyValueStore`.
    /// - Throws: INVALID_ARGUMENT for invalid arguments; otherwise see `ShardKVError`.
    public func getEntry(_ key: [UInt8], options: ReadOptions) async throws(ShardKVError) -> Entry? {
        try perform(key) { state in
            state.record(key).map { record in
                Entry(value: record.value, ttl: record.deadline.map { $0 - state.now }, version: record.version)
            }
        }
    }

    /// See `KeyValueStore`.
    /// - Throws: INVALID_ARGUMENT for invalid arguments; otherwise see `ShardKVError`.
    public func set(
        _ key: [UInt8],
        _ value: [UInt8],
        options: WriteOptions
    ) async throws(ShardKVError) -> Entry.Version? {
        try options.check()
        return try perform(key) { state in
            guard state.holds(options.condition, for: key) else { return nil }
            state.newestVersion += 1
            let version = state.newestVersion
            state.records[key] = Record(value: value, version: version, deadline: options.ttl.map { state.now + $0 })
            return version
        }
    }

    /// See `KeyValueStore`.
    /// - Throws: INVALID_ARGUMENT for invalid arguments; otherwise see `ShardKVError`.
    @discardableResult
    public func delete(_ key: [UInt8], options: WriteOptions) async throws(ShardKVError) -> Bool {
        try options.check()
        return try perform(key) { state in
            guard state.holds(options.condition, for: key) else { return false }
            state.records[key] = nil
            return true
        }
    }

    private func perform<Output: Sendable>(
        _ key: [UInt8],
        _ body: (inout State) -> Output
    ) throws(ShardKVError) -> Output {
        if key.isEmpty { throw ShardKVError(.invalidArgument, "the key is empty") }
        if Task.isCancelled { throw ShardKVError(.cancelled, "the call was cancelled") }
        let result = state.withLock { state -> Result<Output, ShardKVError> in
            let fault = state.faults.isEmpty ? nil : state.faults.removeFirst()
            if let fault, !fault.isExecuted { return .failure(fault.error) }
            let output = body(&state)
            return fault.map { .failure($0.error) } ?? .success(output)
        }
        return try result.get()
    }
}
