import Dispatch
import KVCore
import KVDiskLog
import KVOperations
import KVRedisKeys

extension RecordArchive {
    struct Batch: Sendable {
        var records: [Record] = []
        /// How much of the archive has been read, 0 to 1.
        var fraction = 0.0
        /// A message for each large collection that was left out because it lacks pages.
        var faults: [String] = []
    }

    /// Yields the newest value of each selected key, including expired values. Large Redis collections come last,
    /// each as one record. A background thread reads one batch ahead.
    struct Batches {
        fileprivate var iterator: AsyncStream<Result<Batch, CommandFailure>>.Iterator
        fileprivate let demand: DispatchSemaphore

        /// Returns the next batch, or nil at the end of the archive.
        mutating func next() async throws(CommandFailure) -> Batch? {
            demand.signal()
            return try await iterator.next(isolation: #isolation)?.get()
        }
    }

    private static let batchBytes = 4 << 20

    /// Starts reading the archive in the background.
    /// - Parameters:
    ///   - keysOnly: whether to leave out the values, and to yield all tombstones. Collections are then not checked.
    ///   - indexLimit: the approximate limit on the number of keys that are indexed in memory at a time.
    func batches(_ survey: Survey, keysOnly: Bool = false, indexLimit: Int = NewestRecords.bucketSize) -> Batches {
        let (stream, continuation) = AsyncStream.makeStream(of: Result<Batch, CommandFailure>.self)
        let demand = DispatchSemaphore(value: 0)
        @Sendable func produce() {
            var batch = Batch()
            var bytes = 0
            func handOver() {
                if readsAhead { demand.wait() }
                continuation.yield(.success(exchange(&batch, with: Batch())))
                bytes = 0
            }
            func add(_ record: Record) {
                batch.records.append(record)
                bytes += record.bytes
                if bytes >= Self.batchBytes { handOver() }
            }
            do throws(CommandFailure) {
                let trees = ArchivedTrees(bytes: survey.pageBytes)
                try forEachNewest(survey, indexLimit, withAllTombstones: keysOnly) { found, fraction in
                    batch.fraction = fraction
                    let value = keysOnly ? [] : Array(found.value)
                    var record = Record(key: Array(found.key), value: value, deadline: found.deadline)
                    record.version = found.version
                    record.isDeleted = found.kind != .live
                    if record.isDeleted || keysOnly {
                        if case .key = RecordRole(ofRecord: record.key) { add(record) }
                    } else if !trees.keep(record) {
                        add(record)
                    }
                }
                for key in try trees.join(add) {
                    let fault =
                        "the collection \(Quoting.excerpt(record: key)) is incomplete (pages are missing), and was "
                        + "left out"
                    if let onDamage {
                        onDamage(fault)
                    } else {
                        batch.faults.append("\(fault); add --allow-damage to continue anyway")
                    }
                }
                if !batch.records.isEmpty || !batch.faults.isEmpty { handOver() }
            } catch { continuation.yield(.failure(error)) }
            continuation.finish()
        }
        if readsAhead { DispatchQueue.global().async(execute: produce) } else { produce() }
        return Batches(iterator: stream.makeAsyncIterator(), demand: demand)
    }

    /// Calls `body` with the newest record of each key, if that is a value or a saved delete. If keys can repeat, it
    /// reads the files twice: first to index the newest records, and then for their values.
    private func forEachNewest(
        _ survey: Survey,
        _ indexLimit: Int,
        withAllTombstones: Bool,
        _ body: (LogRecord, _ fraction: Double) -> Void
    ) throws(CommandFailure) {
        func isChosen(_ key: UnsafeRawBufferPointer) -> Bool {
            if survey.layouts.isSpareCopy(key) { return false }
            guard let page = TreeRecordKey(key) else { return selection.includes(record: key) }
            return survey.selectedTrees.contains(TreeName(of: page))
        }
        var newest: NewestRecords?
        if !survey.hasDistinctKeys {
            newest = try NewestRecords(of: self, survey, bucketSize: indexLimit, where: isChosen)
        }
        let recordCount = survey.recordCount
        var first = 0
        for (index, directory) in survey.directories.enumerated() {
            let hasDeletes = withAllTombstones || directory.hasSavedWrites
            var failure: CommandFailure?
            try readAgain(index, survey) { entry, key, number in
                guard failure == nil, case .record(var record) = entry, record.kind == .live || hasDeletes else {
                    return
                }
                do throws(CommandFailure) {
                    if survey.hasDistinctKeys {
                        guard isChosen(key) else { return }
                    } else {
                        guard let state = try newest?.state(at: first + number) else { return }
                        record.deadline = state.deadline
                        record.version = state.version
                    }
                    body(record, Double(first + number + 1) / Double(recordCount))
                } catch { failure = error }
            }
            if let failure { throw failure }
            first += directory.recordCount
        }
    }
}
