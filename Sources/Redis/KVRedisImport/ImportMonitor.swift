import Synchronization

/// Connects a running import with its operator: it has the progress, passes on events, and takes the request to switch.
package final class ImportMonitor: Sendable {
    /// The raw values are those of `--json`.
    package enum Event: String, Sendable {
        case warning
        case cannotStore = "cannot_store"
        case missingCommand = "missing_command"
        case largeCollection = "large_collection"
        /// A dry run's estimate.
        case memory
        /// A dry run's verdict.
        case checked
        /// The source is back after an interruption. The import reads it again, and is then ready again.
        case resumed
        case differs
        /// The import has caught up, so the operator may stop the writers and ask for the switch.
        case ready
        /// The cluster has all writes of the source. Only the comparison is left.
        case copied
        /// The import goes on following the source.
        case switchRefused = "switch_refused"
        /// The writers may start at the cluster.
        case switched
    }

    private struct State {
        var activity = "starting"
        var keys: (done: Int, total: Int)?
        var isSwitchRequested = false
        var eventCounts: [Event: Int] = [:]
    }

    /// How many keys are named for each kind of event. A source may have millions with the same fault.
    private static let maxNamedKeys = 100

    private let state = Mutex(State())
    private let handler: @Sendable (Event, String) -> Void

    /// - Parameter handler: gets each event, with a sentence for the operator.
    package init(_ handler: @escaping @Sendable (Event, String) -> Void) { self.handler = handler }

    /// What the import is doing.
    package var progress: String {
        state.withLock { state in
            state.keys.map { "\(state.activity): \(min($0.done, $0.total)) of \($0.total) keys" } ?? state.activity
        }
    }

    /// Tells the import that the writers have stopped.
    package func requestSwitch() { state.withLock { $0.isSwitchRequested = true } }

    /// A request stands until it is refused.
    var isSwitchRequested: Bool { state.withLock { $0.isSwitchRequested } }

    func refuseSwitch(_ reason: String) {
        state.withLock { $0.isSwitchRequested = false }
        report(.switchRefused, "not switched: \(reason); the import continues to follow the source")
    }

    func begin(_ activity: String, keyCount: Int? = nil) {
        state.withLock { state in
            state.activity = activity
            state.keys = keyCount.map { (0, $0) }
        }
    }

    func advance(by keyCount: Int) { state.withLock { $0.keys?.done += keyCount } }

    func report(_ event: Event, _ message: String) {
        let count = state.withLock { state in
            state.eventCounts[event, default: 0] += 1
            return state.eventCounts[event, default: 0]
        }
        if count <= Self.maxNamedKeys || ![.cannotStore, .largeCollection, .differs].contains(event) {
            handler(event, message)
        }
    }
}
