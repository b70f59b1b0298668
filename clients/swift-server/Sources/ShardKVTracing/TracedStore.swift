import ShardKV
import Tracing

/// A store that records a client span for each call, as a child of the caller's span. A span covers all retries.
///
/// Its attributes follow OpenTelemetry's conventions for databases. Values are never recorded.
public struct TracedStore: KeyValueStore {
    private let store: any KeyValueStore
    private let tracer: (any Tracer)?
    private let recordsKeys: Bool

    /// - Parameters:
    ///   - store: executes the calls.
    ///   - tracer: the tracer to use, or nil for that of the `InstrumentationSystem`.
    ///   - recordsKeys: also record the first 256 bytes of a single key, and error messages, which may quote keys. Keys
    ///     are often secrets, such as session ids.
    public init(_ store: any KeyValueStore, tracer: (any Tracer)? = nil, recordsKeys: Bool = false) {
        self.store = store
        self.tracer = tracer
        self.recordsKeys = recordsKeys
    }

    /// See `KeyValueStore`.
    public func get(_ key: [UInt8], options: ReadOptions) async throws(ShardKVError) -> [UInt8]? {
        try await trace("Get", key: key) { () throws(ShardKVError) in try await store.get(key, options: options) }
    }

    /// See `KeyValueStore`.
    public func getEntry(_ key: [UInt8], options: ReadOptions) async throws(ShardKVError) -> Entry? {
        try await trace("Get", key: key) { () throws(ShardKVError) in try await store.getEntry(key, options: options) }
    }

    /// See `KeyValueStore`.
    public func perform(_ operation: KeyOperation, options: CallOptions) async throws(ShardKVError)
        -> KeyOperation.Outcome
    {
        try await trace(operation.action.name, key: operation.key) { () throws(ShardKVError) in
            try await store.perform(operation, options: options)
        }
    }

    /// See `KeyValueStore`.
    public func commit(_ transaction: Transaction, options: CallOptions) async throws(ShardKVError)
        -> Transaction.Outcome
    {
        try await trace("Transact", key: nil) { () throws(ShardKVError) in
            try await store.commit(transaction, options: options)
        }
    }

    /// See `KeyValueStore`.
    public func claim(_ claim: LockClaim, options: CallOptions) async throws(ShardKVError) -> LockClaim.Outcome {
        try await trace("Lock", key: claim.key) { () throws(ShardKVError) in
            try await store.claim(claim, options: options)
        }
    }

    /// See `KeyValueStore`.
    public func page(of scan: Scan.Position, timeout: Duration?) async throws(ShardKVError) -> Scan.Page {
        try await trace("Scan", key: nil) { () throws(ShardKVError) in try await store.page(of: scan, timeout: timeout)
        }
    }

    /// See `KeyValueStore`. Only the start of a watch has a span, because its later requests wait for changes.
    public func changes(of watch: Watch.Position) async throws(ShardKVError) -> Watch.Batch {
        guard watch.cursor.isEmpty else { return try await store.changes(of: watch) }
        return try await trace("Watch", key: watch.key) { () throws(ShardKVError) in try await store.changes(of: watch)
        }
    }

    /// See `KeyValueStore`.
    public func getMany(_ keys: [[UInt8]], options: ReadOptions) async -> [Result<[UInt8]?, ShardKVError>] {
        await traceBatch("GetMany") { await store.getMany(keys, options: options) }
    }

    /// See `KeyValueStore`.
    public func performMany(
        _ operations: [KeyOperation],
        options: CallOptions
    ) async -> [Result<KeyOperation.Outcome, ShardKVError>] {
        await traceBatch("WriteMany") { await store.performMany(operations, options: options) }
    }

    private func trace<Output>(
        _ name: String,
        key: [UInt8]?,
        _ call: () async throws(ShardKVError) -> Output
    ) async throws(ShardKVError) -> Output {
        let span = startSpan(name)
        defer { span.end() }
        if recordsKeys, let key { span.attributes["shardkv.key"] = String(decoding: key.prefix(256), as: UTF8.self) }
        do { return try await call() } catch {
            record(error, in: span)
            throw error
        }
    }

    /// The span has the first error of the batch.
    private func traceBatch<Output>(
        _ name: String,
        _ call: () async -> [Result<Output, ShardKVError>]
    ) async -> [Result<Output, ShardKVError>] {
        let span = startSpan(name)
        defer { span.end() }
        let results = await call()
        span.attributes["db.operation.batch.size"] = results.count
        for case .failure(let error) in results {
            record(error, in: span)
            break
        }
        return results
    }

    private func startSpan(_ name: String) -> any Tracing.Span {
        let span = (tracer ?? InstrumentationSystem.tracer).startSpan(name, ofKind: .client)
        span.attributes["db.system.name"] = "shardkv"
        span.attributes["db.operation.name"] = name
        return span
    }

    private func record(_ error: ShardKVError, in span: any Tracing.Span) {
        span.attributes["error.type"] = error.code.description
        span.attributes["shardkv.indeterminate"] = error.isIndeterminate
        span.setStatus(SpanStatus(code: .error, message: recordsKeys ? error.message : nil))
    }
}

extension KeyOperation.Action {
    /// The method's name in kv.proto.
    fileprivate var name: String {
        switch self {
        case .get: "Get"
        case .set: "Set"
        case .delete: "Delete"
        case .increment: "Increment"
        case .touch: "Touch"
        }
    }
}
