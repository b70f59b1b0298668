package import KVAdmin
package import KVOperations
import ShardKV
import Synchronization

/// A running backup, restore or import. It tracks the progress, and retries calls after transient failures.
package final class Transfer: Sendable {
    package struct Progress: Sendable {
        package var recordCount = 0
        package var bytes = 0
        /// The completed part of the whole transfer, from 0 to 1.
        package var fraction = 0.0
        var movedAt: ContinuousClock.Instant
        /// The newest failure since the last progress.
        package var failure: String?
    }

    let giveUpAfter: Duration
    private let clock: any TaskClock
    let random: @Sendable (ClosedRange<Int>) -> Int
    private let state: Mutex<Progress>

    /// - Parameters:
    ///   - giveUpAfter: how long the transfer may make no progress.
    ///   - random: chooses the pauses between retries, and the names of temporary keys.
    package init(
        giveUpAfter: Duration,
        clock: any TaskClock = SystemTaskClock(),
        random: @escaping @Sendable (ClosedRange<Int>) -> Int = { .random(in: $0) }
    ) {
        self.giveUpAfter = giveUpAfter
        self.clock = clock
        self.random = random
        state = Mutex(Progress(movedAt: clock.now))
    }

    package var progress: Progress { state.withLock { $0 } }

    /// Adds transferred records to the totals, and restarts the timeout for a stalled transfer.
    package func advance(records: Int = 0, bytes: Int = 0) {
        state.withLock { state in
            state.recordCount += records
            state.bytes += bytes
            state.movedAt = clock.now
            state.failure = nil
        }
    }

    /// - Parameter fraction: the completed part of the whole transfer, from 0 to 1.
    func reach(_ fraction: Double) { state.withLock { $0.fraction = fraction } }

    /// Retries `attempt` until it succeeds, fails permanently, or the whole transfer has stalled for too long.
    /// - Parameter attempt: receives a multiplier for its timeout. The multiplier grows with retries, so that a large
    ///   value can cross a slow link.
    package func persist<Value>(
        _ attempt: (_ timeoutFactor: Int) async throws(CommandFailure) -> Value
    ) async throws(CommandFailure) -> Value {
        let began = clock.now
        var factor = 1
        while true {
            let attemptBegan = clock.now
            do throws(CommandFailure) { return try await attempt(factor) } catch {
                guard error.isTransient, !Task.isCancelled else { throw error }
                let movedAt = state.withLock { state in
                    state.failure = error.message
                    return state.movedAt
                }
                if max(began, movedAt).duration(to: clock.now) > giveUpAfter {
                    throw CommandFailure("no progress for \(giveUpAfter.components.seconds) s: \(error.message)")
                }
            }
            // Raise the timeout only after a slow failure. A quick one was not caused by the timeout.
            if attemptBegan.duration(to: clock.now) > .milliseconds(500) { factor = min(2 * factor, 16) }
            try? await clock.sleep(for: .milliseconds(random(100...400)))
        }
    }

    /// Like `persist`, for an attempt that throws any error.
    package func retry<Value>(_ attempt: () async throws -> Value) async throws(CommandFailure) -> Value {
        try await persist { _ throws(CommandFailure) in try await CommandFailure.catching(attempt) }
    }

    /// Repeats a write while it is refused for lack of memory, until the whole transfer has stalled for too long.
    /// - Throws: any other failure at once, so `write` need not be idempotent.
    func waitingForMemory<Value>(_ write: () async throws -> Value) async throws(CommandFailure) -> Value {
        let result = try await persist { _ throws(CommandFailure) -> Result<Value, CommandFailure> in
            do throws(CommandFailure) {
                return .success(try await CommandFailure.catching(write))
            } catch {
                guard error.isMemoryFull else { return .failure(error) }
                throw error.retryingIfMemoryIsFull
            }
        }
        return try result.get()
    }
}

extension CommandFailure {
    /// This failure, marked as transient if its cause is a lack of memory. After a bulk deletion, nodes free the pages
    /// of collections in the background, and remove recent tombstones only once memory runs short.
    var retryingIfMemoryIsFull: CommandFailure {
        var failure = self
        failure.isTransient = isTransient || isMemoryFull
        return failure
    }

    /// Runs `body`, and converts any error that it throws.
    static func catching<Value>(_ body: () async throws -> Value) async throws(CommandFailure) -> Value {
        do { return try await body() } catch {
            throw (error as? ShardKVError).map { CommandFailure($0) } ?? CommandFailure(wrapping: error)
        }
    }
}

/// A congestion window that limits the bytes in flight. It adapts to the link's speed, so that calls do not time out
/// while they queue behind each other.
struct TransferWindow {
    private static let leastBytes = 64 << 10
    private static let quick = Duration.milliseconds(250)
    private static let slow = Duration.seconds(1)

    private let mostBytes: Int
    private(set) var bytes = Self.leastBytes

    init(mostBytes: Int) { self.mostBytes = mostBytes }

    /// Adjusts the window after a call. A window's worth of quick calls doubles it, and a window's worth of slow calls
    /// halves it.
    mutating func note(_ callBytes: Int, took time: Duration) {
        if time < Self.quick { bytes = min(bytes + callBytes, mostBytes) }
        if time > Self.slow { bytes = max(bytes - callBytes / 2, Self.leastBytes) }
    }
}
