import ArgumentParser
import ShardKV
import Synchronization

struct TransferOptions: ParsableArguments {
    @Option(help: "How long to wait for a cluster that pauses or fails over: exit after this time without progress.")
    var giveUpAfter: Duration = .seconds(120)
}

/// A running backup or restore. It shows the progress on standard error, and retries calls after transient failures.
final class Transfer: Sendable {
    private struct State {
        var recordCount = 0
        var bytes = 0
        var fraction = 0.0
        var movedAt = ContinuousClock.now
        /// The newest failure since the last progress.
        var failure: String?
    }

    private let giveUpAfter: Duration
    private let state = Mutex(State())

    private init(_ options: TransferOptions) { giveUpAfter = options.giveUpAfter }

    /// Shows the progress while `body` runs: on a terminal in one line, otherwise in a new line every 5 s.
    static func run<Value>(
        _ options: TransferOptions,
        _ body: (Transfer) async throws(CommandFailure) -> Value
    ) async throws(CommandFailure) -> Value {
        let transfer = Transfer(options)
        let display = Task { await transfer.show() }
        let result: Result<Value, CommandFailure>
        do throws(CommandFailure) { result = .success(try await body(transfer)) } catch { result = .failure(error) }
        display.cancel()
        await display.value
        return try result.get()
    }

    /// Adds transferred records to the totals, and restarts the timeout for a stalled transfer.
    func advance(records: Int = 0, bytes: Int = 0) {
        state.withLock { state in
            state.recordCount += records
            state.bytes += bytes
            state.movedAt = .now
            state.failure = nil
        }
    }

    /// - Parameter fraction: the completed part of the whole transfer, from 0 to 1.
    func reach(_ fraction: Double) { state.withLock { $0.fraction = fraction } }

    /// Retries `attempt` until it succeeds, fails permanently, or the whole transfer has stalled for too long.
    /// - Parameter attempt: receives a multiplier for its timeout. The multiplier grows with retries, so that a large
    ///   value can cross a slow link.
    func persist<Value>(
        _ attempt: (_ timeoutFactor: Int) async throws(CommandFailure) -> Value
    ) async throws(CommandFailure) -> Value {
        let began = ContinuousClock.now
        var factor = 1
        while true {
            let attemptBegan = ContinuousClock.now
            do throws(CommandFailure) { return try await attempt(factor) } catch {
                guard error.isTransient, !Task.isCancelled else { throw error }
                let movedAt = state.withLock { state in
                    state.failure = error.message
                    return state.movedAt
                }
                if max(began, movedAt).duration(to: .now) > giveUpAfter {
                    throw CommandFailure("no progress for \(giveUpAfter.components.seconds) s: \(error.message)")
                }
            }
            // Raise the timeout only after a slow failure. A quick one was not caused by the timeout.
            if attemptBegan.duration(to: .now) > .milliseconds(500) { factor = min(2 * factor, 16) }
            try? await Task.sleep(for: .milliseconds(.random(in: 100...400)))
        }
    }

    private func show() async {
        let isTerminal = StandardStream.error.isTerminal
        let clearLine = "\r\u{1b}[K"
        let began = ContinuousClock.now
        while (try? await Task.sleep(for: isTerminal ? .milliseconds(250) : .seconds(5))) != nil {
            let state = state.withLock { $0 }
            let rate = ByteSize(bytes: Int(Double(state.bytes) / (began.duration(to: .now) / .seconds(1))))
            var line = "\(Int(100 * state.fraction)) %, \(state.recordCount) records, \(ByteSize(bytes: state.bytes))"
            line += state.failure.map { ", waiting: \($0)" } ?? ", \(rate)/s"
            try? StandardStream.error.write(isTerminal ? clearLine + line.prefix(79) : line + "\n")
        }
        if isTerminal { try? StandardStream.error.write(clearLine) }
    }
}

extension ShardKVError {
    /// The same call may succeed after a pause or a failover, without an operator's help.
    var isRetryable: Bool {
        if !replicaFailures.isEmpty, replicaFailures.allSatisfy(\.isWrongPeer) { return false }
        if code == .resourceExhausted {
            return isRetryBudgetExhausted || replicaFailures.isEmpty || replicaFailures.contains(where: \.isTransient)
        }
        return [.unavailable, .deadlineExceeded, .unknown, .aborted].contains(code)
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
