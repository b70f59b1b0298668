package import KVAdmin
package import KVOperations
import Synchronization

/// What a request does with one key.
package protocol BatchStep: Sendable {
    /// The step's shard or partition. Only steps of one group can share a request.
    var group: Int { get }
    var bytes: Int { get }
}

/// Sends many keys in few requests, for a restore, an import, and the sharding of a database. Many requests are in
/// flight, so all shards work at once.
package final class BatchWriter: Sendable {
    package enum Order: Sendable {
        /// All requests leave at once.
        case any
        /// The bytes in flight adapt to the link's speed.
        case paced
        /// Each group has one request in flight.
        case serial
    }

    private static let maxInFlight = 512
    /// A transaction has room for these, and for a guard.
    private static let maxSteps = 127
    private static let maxItems = 500
    private static let usualBytes = 128 << 10

    private let order: Order
    private let clock: any TaskClock
    private let window = Mutex(TransferWindow(mostBytes: 16 << 20))

    package init(_ order: Order, clock: any TaskClock) {
        self.order = order
        self.clock = clock
    }

    /// Performs the steps. If a request is refused, it is halved until the keys that are the cause stand alone.
    /// - Parameter send: performs some steps of one group, and returns an outcome for each.
    /// - Returns: each step's outcome or refusal, in no order.
    /// - Throws: the first failure that is not about a key.
    package func perform<Step: BatchStep, Outcome: Sendable>(
        _ steps: [Step],
        send: @escaping @Sendable ([Step]) async throws -> [Outcome]
    ) async throws -> [(step: Step, outcome: Result<Outcome, CommandFailure>)] {
        let groups = Dictionary(grouping: steps, by: \.group).sorted { $0.key < $1.key }.map { Self.batches($0.value) }
        let series = order == .serial ? groups : groups.joined().map { [$0] }
        return try await withThrowingTaskGroup(of: Finished<Step, Outcome>.self) { tasks in
            var results: [(step: Step, outcome: Result<Outcome, CommandFailure>)] = []
            var inFlight = (count: 0, bytes: 0)
            for batches in series {
                let bytes = batches.joined().reduce(0) { $0 + $1.bytes }
                while !hasRoom(count: inFlight.count + 1, bytes: inFlight.bytes + bytes),
                    let done = try await tasks.next()
                {
                    inFlight = (inFlight.count - 1, inFlight.bytes - done.bytes)
                    results += done.results
                }
                inFlight = (inFlight.count + 1, inFlight.bytes + bytes)
                tasks.addTask { [self] in
                    let began = clock.now
                    var done = Finished<Step, Outcome>(bytes: bytes)
                    for batch in batches {
                        done.results += zip(batch, try await Self.halve(batch, send)).map { ($0, $1) }
                    }
                    window.withLock { $0.note(bytes, took: began.duration(to: clock.now)) }
                    return done
                }
            }
            while let done = try await tasks.next() { results += done.results }
            return results
        }
    }

    /// Sends the items of a collection in order. How many fit into a Run depends on the collection and the cluster's
    /// limits, so the portions become smaller whenever one is refused.
    package static func send(
        _ words: ArraySlice<[UInt8]>,
        wordsPerItem: Int,
        _ send: (ArraySlice<[UInt8]>) async throws -> Void
    ) async throws {
        var rest = words
        var maxItems = maxItems
        repeat {
            var count = 0
            var bytes = 0
            while count < min(rest.count, maxItems * wordsPerItem), bytes < usualBytes {
                bytes += rest.dropFirst(count).prefix(wordsPerItem).reduce(0) { $0 + $1.count }
                count += wordsPerItem
            }
            do {
                try await send(rest.prefix(count))
                rest = rest.dropFirst(count)
            } catch let failure as CommandFailure where failure.isAboutKey && count > wordsPerItem {
                maxItems = count / wordsPerItem / 2
            }
        } while !rest.isEmpty
    }

    private struct Finished<Step: Sendable, Outcome: Sendable>: Sendable {
        let bytes: Int
        var results: [(step: Step, outcome: Result<Outcome, CommandFailure>)] = []
    }

    private func hasRoom(count: Int, bytes: Int) -> Bool {
        count <= Self.maxInFlight && (order != .paced || bytes <= window.withLock { $0.bytes })
    }

    private static func batches<Step: BatchStep>(_ steps: [Step]) -> [[Step]] {
        var batches: [[Step]] = []
        var bytes = 0
        for step in steps {
            if batches.isEmpty || bytes + step.bytes > usualBytes || batches[batches.count - 1].count == maxSteps {
                batches.append([])
                bytes = 0
            }
            batches[batches.count - 1].append(step)
            bytes += step.bytes
        }
        return batches
    }

    private static func halve<Step, Outcome>(_ batch: [Step], _ send: ([Step]) async throws -> [Outcome]) async throws
        -> [Result<Outcome, CommandFailure>]
    {
        do {
            return try await send(batch).map { .success($0) }
        } catch let failure as CommandFailure where failure.isAboutKey {
            guard batch.count > 1 else { return [.failure(failure)] }
            let first = try await halve(Array(batch.prefix(batch.count / 2)), send)
            return try await first + halve(Array(batch.dropFirst(batch.count / 2)), send)
        }
    }
}

extension Array where Element: Sendable {
    /// Transforms up to `limit` elements at once, and returns the results in no order.
    package func concurrentMap<Result: Sendable>(
        limit: Int,
        _ body: @escaping @Sendable (Element) async throws -> Result
    )
        async throws -> [Result]
    {
        try await withThrowingTaskGroup(of: Result.self) { group in
            var results: [Result] = []
            for (index, element) in enumerated() {
                if index >= limit, let result = try await group.next() { results.append(result) }
                group.addTask { try await body(element) }
            }
            while let result = try await group.next() { results.append(result) }
            return results
        }
    }
}
