package import KVCore
package import KVMetadata

/// The time for which an event loop serves one connection before it turns to others. Work that may go on asks `isOver`
/// between two requests, commands or steps.
package struct Turn {
    private let end: StopwatchTime
    private let clock: @Sendable () -> StopwatchTime

    package init(until end: StopwatchTime, by clock: @escaping @Sendable () -> StopwatchTime) {
        self.end = end
        self.clock = clock
    }

    package static var endless: Turn { Turn(until: StopwatchTime(nanoseconds: .max)) { .zero } }
    /// A turn for one batch, command or step.
    package static var single: Turn { Turn(until: .zero) { .zero } }

    package var isOver: Bool { clock() >= end }
}

/// On whose account an event loop serves a connection.
package enum SchedulingAccount: Equatable, Sendable {
    /// Another node's heartbeats or replication, which come before all other work.
    case replication
    /// Requests that take turns with those of other callers.
    case caller(CallerID)
}

extension IntroduceRequest {
    /// What the introduced connection is for.
    package var account: SchedulingAccount {
        get {
            if isReplication { return .replication }
            return .caller([.unrestricted, .nodes].first { $0.rawValue == caller } ?? CallerID(nameHash: caller))
        }
        set {
            (isReplication, caller) = if case .caller(let id) = newValue { (false, id.rawValue) } else { (true, 0) }
        }
    }
}
