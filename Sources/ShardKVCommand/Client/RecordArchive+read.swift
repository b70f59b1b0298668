import Dispatch
import KVCore
import KVDiskLog

extension RecordArchive {
    struct Batch: Sendable {
        var records: [Record] = []
        /// How much of the archive has been read, 0 to 1.
        var fraction = 0.0
    }

    /// The newest value of each key, also those past their deadline. A thread reads ahead by one batch.
    struct Batches {
        fileprivate var iterator: AsyncStream<Result<Batch, CommandFailure>>.Iterator
        fileprivate let demand: DispatchSemaphore

        /// Nil = all are read.
        mutating func next() async throws(CommandFailure) -> Batch? {
            demand.signal()
            return try await iterator.next(isolation: #isolation)?.get()
        }
    }

    /// Stands for a key of any length in the index: 128 bits of a hash with a random seed.
    private struct KeyDigest: Hashable {
        private let first: Int
        private let second: Int

        init(_ key: UnsafeRawBufferPointer) {
            var hasher = Hasher()
            hasher.combine(bytes: key)
            first = hasher.finalize()
            hasher.combine(UInt8(1))
            second = hasher.finalize()
        }
    }

    private static let batchBytes = 1 << 20

    /// - Parameter indexLimit: the most records whose versions are in memory at a time. The default takes 100 MiB.
    func batches(_ survey: Survey, indexLimit: Int = 3_000_000) -> Batches {
        let (stream, continuation) = AsyncStream.makeStream(of: Result<Batch, CommandFailure>.self)
        let demand = DispatchSemaphore(value: 0)
        DispatchQueue.global().async {
            var (batch, bytes) = (Batch(), 0)
            func handOver() {
                demand.wait()
                continuation.yield(.success(exchange(&batch, with: Batch())))
                bytes = 0
            }
            do throws(CommandFailure) {
                try forEachNewest(survey, indexLimit) { record, fraction in
                    let record = Record(key: Array(record.key), value: Array(record.value), deadline: record.deadline)
                    batch.records.append(record)
                    batch.fraction = fraction
                    bytes += record.bytes
                    if bytes >= Self.batchBytes { handOver() }
                }
                if !batch.records.isEmpty { handOver() }
            } catch { continuation.yield(.failure(error)) }
            continuation.finish()
        }
        return Batches(iterator: stream.makeAsyncIterator(), demand: demand)
    }

    /// Where keys repeat, it divides them into parts, and reads the files twice for each part: first to find the newest
    /// versions, and then for their values.
    private func forEachNewest(
        _ survey: Survey,
        _ indexLimit: Int,
        _ body: (LogRecord, _ fraction: Double) -> Void
    ) throws(CommandFailure) {
        let partCount = survey.hasDistinctKeys ? 1 : survey.recordCount / indexLimit + 1
        var readCount = 0
        for part in 0..<partCount {
            func isInPart(_ record: LogRecord) -> Bool {
                RoutingHash.fingerprint(record.key) % UInt64(partCount) == part
            }
            // At one version, a tombstone is above a value.
            var newest: [KeyDigest: (version: Version, isLive: Bool)] = [:]
            if !survey.hasDistinctKeys {
                try readAgain(survey) { record in
                    guard isInPart(record) else { return }
                    let (digest, isLive) = (KeyDigest(record.key), record.kind == .live)
                    if let known = newest[digest],
                        record.version < known.version || record.version == known.version && isLive
                    {
                        return
                    }
                    newest[digest] = (record.version, isLive)
                }
            }
            try readAgain(survey) { record in
                readCount += 1
                guard record.kind == .live, isInPart(record) else { return }
                if !survey.hasDistinctKeys {
                    let digest = KeyDigest(record.key)
                    guard let known = newest[digest], known.isLive, known.version == record.version else { return }
                    newest[digest] = nil
                }
                body(record, Double(readCount) / Double(partCount * survey.recordCount))
            }
        }
    }

    private func readAgain(_ survey: Survey, _ body: (LogRecord) -> Void) throws(CommandFailure) {
        let again = try read(body)
        guard again.recordCount == survey.recordCount else {
            throw CommandFailure(again.faults.first ?? "the files have changed while they were read")
        }
    }
}
