internal import KVHistory
internal import ShardKV
internal import Synchronization

/// Collects the history while it happens.
final class Recorder: Sendable {
    private struct State {
        var history = History()
        var observations = Observations()
        var counts: [String: Int] = [:]
        var crashes: [Span] = []
        /// When a clock was wrong, or a disk had deadlines by it, and by how much.
        var wrongClocks: [(span: Span, milliseconds: UInt64)] = []
        var notes: [String] = []
        var load = Span(0, 0)
        var doneWrites = 0
        var checkedSince: UInt64 = 0
        var calls: (count: Int, errors: [String]) = (0, [])
        /// For each key, the value of each version.
        var values: [[UInt8]: [Entry.Version: [UInt8]]] = [:]
    }

    private let state = Mutex(State())
    private let hasDisks: Bool
    private let started = ContinuousClock.now

    init(shardCount: Int, hasDisks: Bool) {
        self.hasDisks = hasDisks
        state.withLock { ($0.history.shardCount, $0.history.hashTags) = (shardCount, true) }
    }

    /// Microseconds since the run's begin.
    var now: UInt64 {
        let (seconds, attoseconds) = (ContinuousClock.now - started).components
        return UInt64(seconds) * 1_000_000 + UInt64(attoseconds / 1_000_000_000_000)
    }

    /// A process that ends with wrong deadlines on its disk moves times to live by the error of its clock. A clock
    /// that was wrong by more than 5 s may let a call count twice after a later loss of memory.
    var history: History {
        state.withLock { state in
            var history = state.history
            for (span, error) in state.wrongClocks
            where hasDisks && state.crashes.contains(where: { !$0.precedes(span) && !span.precedes($0) }) {
                history.expiryTolerance.earlyMilliseconds += error
                history.expiryTolerance.lateMilliseconds += error
            }
            for (index, loss) in history.losses.enumerated() {
                // The shard sets its floor a moment after its view was written.
                history.losses[index].repeatsCalls = state.wrongClocks.contains {
                    $0.milliseconds > 5000 && $0.span.begin < loss.span.end + 3_000_000
                }
            }
            return history
        }
    }

    var observations: Observations { state.withLock { $0.observations } }

    /// The crashes after which a node may have read wrong deadlines from its disk.
    var crashesWithWrongClock: [Span] {
        guard hasDisks else { return [] }
        return state.withLock { state in
            state.crashes.filter { crash in
                state.wrongClocks.contains { !crash.precedes($0.span) && !$0.span.precedes(crash) }
            }
        }
    }

    /// How often each fault was done.
    var counts: [String: Int] { state.withLock { $0.counts } }
    /// When processes ended.
    var crashes: [Span] { state.withLock { $0.crashes } }
    /// The time in which callers made calls. It has no end while they run.
    var load: Span { state.withLock { $0.load } }
    /// Whether the callers are to go on.
    var isLoaded: Bool { load.end == Span.never }
    /// When each fault really began, by the clock of the history.
    var notes: [String] { state.withLock { $0.notes } }
    private var doneWrites: Int { state.withLock { $0.doneWrites } }

    func add(_ operation: Operation) {
        state.withLock { state in
            state.history.operations.append(operation)
            if operation.isWrite, operation.outcome == .done { state.doneWrites += 1 }
        }
    }

    func observe(_ change: (inout Observations) -> Void) { state.withLock { change(&$0.observations) } }

    /// Counts a call that has ended.
    /// - Parameter error: the call's error, or nil if it succeeded.
    func add(call error: ShardKVError?, begunAt begin: UInt64) {
        if let error { note("a call failed: \(error)") }
        state.withLock { state in
            guard begin >= state.checkedSince else { return }
            state.calls.count += 1
            if let error { state.calls.errors.append("\(error)") }
        }
    }

    /// Such calls may fail, and are not counted from now on. The history still has them.
    func excuseCalls(begunBefore time: UInt64) { state.withLock { $0.checkedSince = time } }

    var checkedSince: UInt64 { state.withLock { $0.checkedSince } }

    /// Returns how many calls have ended since the last time, and the errors of those that failed.
    func takeCalls() -> (count: Int, errors: [String]) { state.withLock { exchange(&$0.calls, with: (0, [])) } }

    /// Waits until some more writes have succeeded, or for 20 seconds.
    func waitForWrites() async throws {
        let (wanted, deadline) = (doneWrites + 30, ContinuousClock.now + .seconds(20))
        while doneWrites < wanted, ContinuousClock.now < deadline { try await Task.sleep(for: .milliseconds(5)) }
    }

    /// The clock is right again. A checkpoint corrects the disk within a second.
    func addWrongClock(by seconds: Int, since begin: UInt64) {
        state.withLock { $0.wrongClocks.append((Span(begin, now + 1_000_000), UInt64(seconds.magnitude) * 1000)) }
    }

    func note(_ text: String) { state.withLock { $0.notes.append("\(now) µs: \(text)") } }
    func beginLoad() { state.withLock { $0.load = Span(now, Span.never) } }
    func endLoad() { state.withLock { $0.load.end = now } }
    func add(crash: Span) { state.withLock { $0.crashes.append(crash) } }
    func add(_ loss: Loss) { state.withLock { $0.history.losses.append(loss) } }
    func count(_ what: String) { state.withLock { $0.counts[what, default: 0] += 1 } }
    func remember(_ entry: Entry, of key: [UInt8]) {
        state.withLock { $0.values[key, default: [:]][entry.version] = entry.value }
    }

    func value(of key: [UInt8], at version: Entry.Version) -> [UInt8]? { state.withLock { $0.values[key]?[version] } }
}
