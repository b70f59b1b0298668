internal import KVHistory
internal import ShardKV

/// A client whose calls are recorded for one caller. All other calls of the library (`compareAndSet`, `increment`, …)
/// are made of these.
struct RecordingStore: KeyValueStore {
    static let failedReads = "failed reads"

    let store: any KeyValueStore
    let caller: String
    let recorder: Recorder
    /// Names the client, which all its callers share.
    var series = ""
    var replicatesSets = false

    func get(_ key: [UInt8], options: ReadOptions) async throws(ShardKVError) -> [UInt8]? {
        try await read(key) { () throws(ShardKVError) in (try await store.get(key, options: options), nil) }
    }

    func getEntry(_ key: [UInt8], options: ReadOptions) async throws(ShardKVError) -> Entry? {
        var entry: Entry?
        _ = try await read(key) { () throws(ShardKVError) in
            entry = try await store.getEntry(key, options: options)
            return (entry?.value, entry?.version)
        }
        if let entry { recorder.remember(entry, of: key) }
        return entry
    }

    func set(
        _ key: [UInt8],
        _ value: [UInt8],
        options: WriteOptions
    ) async throws(ShardKVError) -> Entry.Version? {
        var version: Entry.Version?
        _ = try await write(key, value, options) { () throws(ShardKVError) in
            version = try await store.set(key, value, options: options)
            return (version != nil, version)
        }
        return version
    }

    /// Only this Set asks for no version, so only it can go to all replicas at once.
    func set(_ key: [UInt8], _ value: [UInt8], ttl: Duration?, timeout: Duration?) async throws(ShardKVError) {
        _ = try await write(key, value, WriteOptions(ttl: ttl), isReplicated: replicatesSets) {
            () throws(ShardKVError) in
            try await store.set(key, value, ttl: ttl, timeout: timeout)
            return (true, nil)
        }
    }

    @discardableResult
    func delete(_ key: [UInt8], options: WriteOptions) async throws(ShardKVError) -> Bool {
        try await write(key, nil, options) { () throws(ShardKVError) in
            (try await store.delete(key, options: options), nil)
        }
    }

    private func read(
        _ key: [UInt8],
        _ call: () async throws(ShardKVError) -> ([UInt8]?, Entry.Version?)
    ) async throws(ShardKVError) -> [UInt8]? {
        let begin = recorder.now
        do throws(ShardKVError) {
            let (value, version) = try await call()
            let span = Span(begin, recorder.now)
            recorder.add(Operation(client: caller, key: key, action: .read(value), span: span, version: version ?? 0))
            return value
        } catch {
            recorder.count(Self.failedReads)
            throw error
        }
    }

    private func write(
        _ key: [UInt8],
        _ value: [UInt8]?,
        _ options: WriteOptions,
        isReplicated: Bool = false,
        _ call: () async throws(ShardKVError) -> (isDone: Bool, Entry.Version?)
    ) async throws(ShardKVError) -> Bool {
        var operation = Operation(
            client: caller,
            key: key,
            action: .write(value, condition(options, of: key)),
            ttlMilliseconds: UInt64((options.ttl ?? .zero) / .milliseconds(1)),
            outcome: .unknown,
            span: Span(recorder.now, Span.never)
        )
        defer {
            operation.call = Operation.Call(series: series, end: recorder.now, isReplicated: isReplicated)
            recorder.add(operation)
        }
        do throws(ShardKVError) {
            let (isDone, version) = try await call()
            operation.version = version ?? 0
            operation.outcome = isDone ? .done : .failed
            operation.span.end = recorder.now
            return isDone
        } catch {
            if !error.isIndeterminate {
                operation.outcome = .failed
                operation.span.end = recorder.now
            }
            throw error
        }
    }

    private func condition(_ options: WriteOptions, of key: [UInt8]) -> Operation.Condition {
        switch options.condition {
        case .none: return .none
        case .absent: return .absent
        case .version(let version):
            guard let value = recorder.value(of: key, at: version) else { preconditionFailure("a version was read") }
            return .value(value)
        }
    }
}
