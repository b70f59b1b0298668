internal import KVHistory
internal import ShardKV

/// A client whose reads, Sets and Deletes are recorded for one caller.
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

    func perform(_ operation: KeyOperation, options: CallOptions) async throws(ShardKVError) -> KeyOperation.Outcome {
        var (value, ttl): ([UInt8]?, Duration?) = (nil, nil)
        switch operation.action {
        case .set(let new, let life, keepsTTL: false): (value, ttl) = (new, life)
        case .delete: break
        default: throw Self.notRecorded
        }
        // Only a Set that asks for no version can go to all replicas at once.
        let isReplicated = replicatesSets && !operation.returnsVersion
        var result = KeyOperation.Outcome()
        try await write(
            operation.key,
            value,
            WriteOptions(ttl: ttl, if: operation.condition),
            isReplicated: isReplicated
        ) {
            () throws(ShardKVError) in
            result = try await store.perform(operation, options: options)
            return (!result.isRefused, result.isRefused ? nil : result.version)
        }
        return result
    }

    private static let notRecorded = ShardKVError(.unimplemented, "a history cannot record this call")

    func commit(_ transaction: Transaction, options: CallOptions) throws(ShardKVError) -> Transaction.Outcome {
        throw Self.notRecorded
    }

    func claim(_ claim: LockClaim, options: CallOptions) throws(ShardKVError) -> LockClaim.Outcome {
        throw Self.notRecorded
    }

    func page(of scan: Scan.Position, timeout: Duration?) throws(ShardKVError) -> Scan.Page { throw Self.notRecorded }

    func changes(of watch: Watch.Position) throws(ShardKVError) -> Watch.Batch { throw Self.notRecorded }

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
        isReplicated: Bool,
        _ call: () async throws(ShardKVError) -> (isDone: Bool, Entry.Version?)
    ) async throws(ShardKVError) {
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
        case .present: preconditionFailure("no caller asks for any value")
        case .value(let value): return .value(value)
        case .version(let version):
            guard let value = recorder.value(of: key, at: version) else { preconditionFailure("a version was read") }
            return .value(value)
        }
    }
}
