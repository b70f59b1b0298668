internal import KVHistory
internal import ShardKV
internal import Synchronization

/// A promise of docs/concepts/consistency.md. `diagnosis` is that of `status`: it names the faulty node, and blames no
/// other.
/// `retention` says that a script or a session stays while it is in use.
enum Promise: String, CaseIterable {
    case linearizability, durability, progress, membership, diagnosis, retention, isolation, convergence
}

/// Collects the history and the checkers' findings while a run happens.
final class Recorder: Sendable {
    struct Record {
        var history = History()
        var observations = Observations()
        var counts: [String: Int] = [:]
        var faults: [String: Int] = [:]
        /// How often each promise was checked.
        var checked: [String: Int] = [:]
        var violations: [Promise: [String]] = [:]
        /// What happened when, by the clock of the history.
        var notes: [String] = []
        /// Of the calls that had to succeed.
        var longestCallMilliseconds = 0
    }

    private struct State {
        var record = Record()
        var isLoaded = false
        var doneWrites = 0
        /// The calls that begin from this time on must succeed. It is nil while no progress is promised.
        var promisedSince: UInt64?
        /// For each key, the value of each version.
        var values: [[UInt8]: [Entry.Version: [UInt8]]] = [:]
    }

    private let state = Mutex(State())
    let calendar: ClusterCalendar

    init(_ calendar: ClusterCalendar) { self.calendar = calendar }

    /// Microseconds since the run's begin, with the days that have been skipped.
    var now: UInt64 { calendar.now }
    var record: Record { state.withLock { $0.record } }

    /// Whether the callers are to go on.
    var isLoaded: Bool {
        get { state.withLock { $0.isLoaded } }
        set { state.withLock { $0.isLoaded = newValue } }
    }

    // MARK: The history

    /// Keeps only the summaries of the values.
    func add(_ operation: Operation) {
        var operation = operation
        switch operation.action {
        case .read(let value): operation.action = .read(value.map(Contents.summary))
        case .write(let value, var condition):
            if case .value(let expected) = condition { condition = .value(Contents.summary(of: expected)) }
            operation.action = .write(value.map(Contents.summary), condition)
        }
        state.withLock { state in
            state.record.history.operations.append(operation)
            if operation.isWrite, operation.outcome == .done { state.doneWrites += 1 }
        }
    }

    func add(_ loss: Loss) { state.withLock { $0.record.history.losses.append(loss) } }
    func observe(_ change: (inout Observations) -> Void) { state.withLock { change(&$0.record.observations) } }

    func remember(_ entry: Entry, of key: [UInt8]) {
        state.withLock { $0.values[key, default: [:]][entry.version] = Contents.summary(of: entry.value) }
    }

    func value(of key: [UInt8], at version: Entry.Version) -> [UInt8]? { state.withLock { $0.values[key]?[version] } }

    /// Waits until some more writes have succeeded, or for 20 seconds.
    func waitForWrites() async throws {
        let (wanted, deadline) = (state.withLock { $0.doneWrites } + 30, ContinuousClock.now + .seconds(20))
        while state.withLock({ $0.doneWrites }) < wanted, ContinuousClock.now < deadline {
            try await Task.sleep(for: .milliseconds(5))
        }
    }

    // MARK: Progress

    /// Says whether the calls that begin from now on must succeed.
    func promiseProgress(_ isPromised: Bool) { state.withLock { $0.promisedSince = isPromised ? now : nil } }

    /// Such calls may fail. The history still has them.
    func excuseCalls(begunBefore time: UInt64) {
        state.withLock { $0.promisedSince = $0.promisedSince.map { _ in time } }
    }

    /// Checks a call that has ended. One that was under way when the clocks skipped has outlived its timeout.
    /// - Parameter error: the call's error, or nil if it succeeded.
    func add(call error: ShardKVError?, begunAt begin: UInt64) {
        let end = now
        guard let since = state.withLock({ $0.promisedSince }), begin >= max(since, calendar.lastSkip) else { return }
        count(checked: .progress)
        if let error { return report(.progress, "a call that began at \(begin) µs failed: \(error)") }
        let milliseconds = Int(end - begin) / 1000
        state.withLock { $0.record.longestCallMilliseconds = max($0.record.longestCallMilliseconds, milliseconds) }
    }

    // MARK: Findings

    func report(_ promise: Promise, _ violation: String) {
        note(violation)
        state.withLock { $0.record.violations[promise, default: []].append(violation) }
    }

    func note(_ text: String) { state.withLock { $0.record.notes.append("\(now) µs: \(text)") } }
    func count(_ what: String) { state.withLock { $0.record.counts[what, default: 0] += 1 } }
    func count(fault: Fault.Kind) { state.withLock { $0.record.faults[fault.rawValue, default: 0] += 1 } }
    func count(checked promise: Promise) { state.withLock { $0.record.checked[promise.rawValue, default: 0] += 1 } }
}
