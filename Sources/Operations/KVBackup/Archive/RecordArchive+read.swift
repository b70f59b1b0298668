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

    /// The final state of a key in one directory.
    private struct FinalState {
        var version: Version
        var deadline: UInt64
        /// The position of the value's record among the records of its directory, counted from 0.
        var number: Int
        var directory: Int32
        var isLive: Bool

        /// Whether this state supersedes `other`. At equal versions, a tombstone supersedes a value.
        func isAbove(_ other: FinalState) -> Bool { version > other.version || version == other.version && !isLive }
    }

    private static let batchBytes = 4 << 20

    /// Starts reading the archive in the background.
    /// - Parameter indexLimit: the approximate limit on the number of keys in the in-memory index. The default needs
    ///   about 100 MiB.
    func batches(_ survey: Survey, indexLimit: Int = 1_500_000) -> Batches {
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
                let trees = ArchivedTrees()
                try forEachNewest(survey, indexLimit) { found, fraction in
                    batch.fraction = fraction
                    var record = Record(key: Array(found.key), value: Array(found.value), deadline: found.deadline)
                    record.version = found.version
                    record.isDeleted = found.kind != .live
                    if record.isDeleted {
                        if case .key = RecordRole(ofRecord: record.key) { add(record) }
                    } else if !trees.keep(record) {
                        add(record)
                    }
                }
                for key in trees.join(add) {
                    let fault = "the collection \(Quoting.excerpt(record: key)) lacks pages, and was left out"
                    if let onDamage {
                        onDamage(fault)
                    } else {
                        batch.faults.append("\(fault); add --allow-damage to accept that")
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
    /// partitions them to bound its memory, and reads the files twice per partition: first to index the newest records,
    /// and then for their values.
    private func forEachNewest(
        _ survey: Survey,
        _ indexLimit: Int,
        _ body: (LogRecord, _ fraction: Double) -> Void
    ) throws(CommandFailure) {
        let recordCount = survey.recordCount
        let partCount = survey.hasDistinctKeys ? 1 : recordCount / indexLimit + 1
        var readCount = 0
        for part in 0..<partCount {
            let isInPart = { (key: UnsafeRawBufferPointer) -> Bool in
                guard RoutingHash.fingerprint(key) % UInt64(partCount) == part, !survey.layouts.isSpareCopy(key) else {
                    return false
                }
                guard let page = TreeRecordKey(key) else { return selection.includes(record: key) }
                return survey.selectedTrees.contains(TreeName(of: page))
            }
            let newest = survey.hasDistinctKeys ? nil : try finalStates(survey, where: isInPart)
            for index in survey.directories.indices {
                let hasDeletes = survey.directories[index].hasSavedWrites
                try readAgain(index, survey) { entry, key, number in
                    guard case .record(var record) = entry, record.kind == .live || hasDeletes, isInPart(key) else {
                        return
                    }
                    if let newest {
                        guard let state = newest[KeyDigest(key)], state.directory == index, state.number == number
                        else {
                            return
                        }
                        record.deadline = state.deadline
                        record.version = state.version
                    }
                    body(record, Double(readCount + number + 1) / Double(partCount * recordCount))
                }
                readCount += survey.directories[index].recordCount
            }
        }
    }

    /// Returns the final state of each key that `isChosen` accepts. Within a directory, a key's last record wins.
    /// Between directories, the greatest version wins.
    private func finalStates(_ survey: Survey, where isChosen: (UnsafeRawBufferPointer) -> Bool) throws(CommandFailure)
        -> [KeyDigest: FinalState]
    {
        var newest: [KeyDigest: FinalState] = [:]
        for index in survey.directories.indices {
            var states: [KeyDigest: FinalState] = [:]
            try readAgain(index, survey) { entry, key, number in
                guard isChosen(key) else { return }
                let digest = KeyDigest(key)
                if case .record(let record) = entry {
                    states[digest] = FinalState(
                        version: record.version,
                        deadline: record.deadline,
                        number: number,
                        directory: Int32(index),
                        isLive: record.kind == .live
                    )
                } else if case .renewal(let renewal) = entry, var state = states[digest],
                    state.version == renewal.previous
                {
                    state.version = renewal.version
                    state.deadline = renewal.deadline
                    states[digest] = state
                }
            }
            if newest.isEmpty { newest = states } else { newest.merge(states) { $1.isAbove($0) ? $1 : $0 } }
        }
        return newest
    }
}
