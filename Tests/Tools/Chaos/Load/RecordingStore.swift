internal import KVHistory
internal import ShardKV

/// A client whose reads, Sets, Deletes and transactions are recorded for one caller.
struct RecordingStore: KeyValueStore {
    static let failedReads = "failed reads"

    let store: any KeyValueStore
    let caller: String
    let recorder: Recorder
    /// Names the client, which all its callers share.
    var series = ""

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
        var result = KeyOperation.Outcome()
        try await write(operation.key, value, WriteOptions(ttl: ttl, if: operation.condition)) {
            () throws(ShardKVError) in
            result = try await store.perform(operation, options: options)
            return (!result.isRefused, result.isRefused ? nil : result.version)
        }
        return result
    }

    private static let notRecorded = ShardKVError(.unimplemented, "a history cannot record this call")

    /// Records each key's part of a transaction as a call of its own. The transaction must have only Gets, or only
    /// Sets, each with one check of its key.
    func commit(_ transaction: Transaction, options: CallOptions) async throws(ShardKVError) -> Transaction.Outcome {
        let begin = recorder.now
        let result: Result<Transaction.Outcome, ShardKVError>
        do { result = .success(try await store.commit(transaction, options: options)) } catch {
            result = .failure(error)
        }
        let span = Span(begin, recorder.now)
        for (index, step) in transaction.then.enumerated() {
            let part = result.map { $0.succeeded ? $0.results[index] : nil }
            if case .set(let value, _, _) = step.action {
                let condition = condition(WriteOptions(if: transaction.checks[index].condition), of: step.key)
                let write = Operation(client: caller, key: step.key, action: .write(value, condition), span: span)
                record(write, result: part.map { ($0 != nil, $0?.version) })
            } else if case .success(let found?) = part {
                let value = found.wasFound ? found.value : nil
                recorder.add(Operation(client: caller, key: step.key, action: .read(value), span: span))
            } else if index == 0 {
                recorder.count(Self.failedReads)
            }
        }
        return try result.get()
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
        _ call: () async throws(ShardKVError) -> (Bool, Entry.Version?)
    ) async throws(ShardKVError) {
        var operation = Operation(
            client: caller,
            key: key,
            action: .write(value, condition(options, of: key)),
            ttlMilliseconds: UInt64((options.ttl ?? .zero) / .milliseconds(1)),
            span: Span(recorder.now, Span.never)
        )
        let result: Result<(Bool, Entry.Version?), ShardKVError>
        do { result = .success(try await call()) } catch { result = .failure(error) }
        operation.span.end = recorder.now
        record(operation, result: result)
        _ = try result.get()
    }

    /// - Parameters:
    ///   - write: its span ends when the call returned or threw.
    ///   - result: whether the write was done, and its version.
    private func record(_ write: Operation, result: Result<(Bool, Entry.Version?), ShardKVError>) {
        var write = write
        write.call = Operation.Call(series: series, end: write.span.end)
        switch result {
        case .success(let (isDone, version)): (write.outcome, write.version) = (isDone ? .done : .failed, version ?? 0)
        case .failure(let error) where error.isIndeterminate: (write.outcome, write.span.end) = (.unknown, Span.never)
        case .failure: write.outcome = .failed
        }
        recorder.add(write)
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
