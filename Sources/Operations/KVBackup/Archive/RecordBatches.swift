import Dispatch
import KVOperations

/// Hands records from a thread that reads files to a task. The thread reads one batch ahead.
struct RecordBatches {
    struct Batch: Sendable {
        var records: [RecordArchive.Record] = []
        /// How much of the files has been read, 0 to 1.
        var fraction = 0.0
        /// A message for each large collection that was left out because it lacks pages.
        var faults: [String] = []
    }

    /// Passes each record to its argument, with the `Batch.fraction`, and returns the `Batch.faults`.
    typealias Producer = @Sendable (_ add: (RecordArchive.Record, Double) -> Void) throws(CommandFailure) -> [String]

    private static let batchBytes = 4 << 20

    private var iterator: AsyncStream<Result<Batch, CommandFailure>>.Iterator
    private let demand: DispatchSemaphore

    /// - Parameter readsAhead: if it is false, the caller's thread reads all records at once.
    init(readsAhead: Bool, _ producer: @escaping Producer) {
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
            do throws(CommandFailure) {
                let faults = try producer { record, fraction in
                    batch.records.append(record)
                    batch.fraction = fraction
                    bytes += record.bytes
                    if bytes >= Self.batchBytes { handOver() }
                }
                batch.faults = faults
                if !batch.records.isEmpty || !faults.isEmpty { handOver() }
            } catch { continuation.yield(.failure(error)) }
            continuation.finish()
        }
        if readsAhead { DispatchQueue.global().async(execute: produce) } else { produce() }
        iterator = stream.makeAsyncIterator()
        self.demand = demand
    }

    /// Returns the next batch, or nil at the end.
    mutating func next() async throws(CommandFailure) -> Batch? {
        demand.signal()
        return try await iterator.next(isolation: #isolation)?.get()
    }
}
