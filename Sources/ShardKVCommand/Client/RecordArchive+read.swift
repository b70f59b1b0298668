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

    /// What a directory says of a key in the end.
    private struct LastWord {
        var version: Version
        var deadline: UInt64
        /// The number of the value's record in its directory.
        var number: Int
        var directory: Int32
        var isLive: Bool

        /// At one version, a tombstone is above a value.
        func isAbove(_ other: LastWord) -> Bool { version > other.version || version == other.version && !isLive }
    }

    private static let batchBytes = 1 << 20

    /// - Parameter indexLimit: the most records whose versions are in memory at a time. The default takes about 100
    ///   MiB.
    func batches(_ survey: Survey, indexLimit: Int = 1_500_000) -> Batches {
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
    /// records, and then for their values.
    private func forEachNewest(
        _ survey: Survey,
        _ indexLimit: Int,
        _ body: (LogRecord, _ fraction: Double) -> Void
    ) throws(CommandFailure) {
        let recordCount = survey.recordCount
        let partCount = survey.hasDistinctKeys ? 1 : recordCount / indexLimit + 1
        var readCount = 0
        for part in 0..<partCount {
            let isInPart = { (key: UnsafeRawBufferPointer) in RoutingHash.fingerprint(key) % UInt64(partCount) == part }
            let newest = survey.hasDistinctKeys ? nil : try lastWords(survey, where: isInPart)
            for index in survey.directories.indices {
                try readAgain(index, survey) { entry, key, number in
                    guard case .record(var record) = entry, record.kind == .live, isInPart(key) else { return }
                    if let newest {
                        guard let word = newest[KeyDigest(key)], word.directory == index, word.number == number else {
                            return
                        }
                        record.deadline = word.deadline
                    }
                    body(record, Double(readCount + number + 1) / Double(partCount * recordCount))
                }
                readCount += survey.directories[index].recordCount
            }
        }
    }

    /// Within a directory the last record of a key wins, and between directories the greatest version.
    private func lastWords(_ survey: Survey, where isChosen: (UnsafeRawBufferPointer) -> Bool) throws(CommandFailure)
        -> [KeyDigest: LastWord]
    {
        var newest: [KeyDigest: LastWord] = [:]
        for index in survey.directories.indices {
            var words: [KeyDigest: LastWord] = [:]
            try readAgain(index, survey) { entry, key, number in
                guard isChosen(key) else { return }
                let digest = KeyDigest(key)
                if case .record(let record) = entry {
                    words[digest] = LastWord(
                        version: record.version,
                        deadline: record.deadline,
                        number: number,
                        directory: Int32(index),
                        isLive: record.kind == .live
                    )
                } else if case .renewal(let renewal) = entry, var word = words[digest], word.version == renewal.previous
                {
                    (word.version, word.deadline) = (renewal.version, renewal.deadline)
                    words[digest] = word
                }
            }
            if newest.isEmpty { newest = words } else { newest.merge(words) { $1.isAbove($0) ? $1 : $0 } }
        }
        return newest
    }
}
