internal import Synchronization

/// Collects administrative and refused calls for the server's log, at a bounded rate.
///
/// Each kind of event has its own quota per period, so a flood of unauthenticated calls cannot hide the actions of an
/// authenticated caller. Calls beyond a quota are counted, and reported for each name when the period ends.
package final class AuditLog: Sendable {
    package enum Kind: Sendable, Hashable {
        case administrative
        /// A known caller lacks a permission.
        case denied
        /// The caller is not known.
        case unauthenticated
    }

    /// One audited call. It contains no keys or tokens, because those may be secrets.
    package struct Event: Sendable, Hashable {
        package let kind: Kind
        /// The caller's name in the access list, or a placeholder such as `(none)`.
        package let name: String
        /// The caller's address; empty in a summary.
        package let host: String
        package let text: String

        package init(_ kind: Kind, name: String, host: String, _ text: String) {
            self.kind = kind
            self.name = name
            self.host = host
            self.text = text
        }
    }

    /// The maximum number of log lines per period for each kind of event, and for identical events.
    package static let linesPerKind = 60
    package static let linesPerEvent = 5

    private struct State {
        var pending: [Event] = []
        var linesByKind: [Kind: Int] = [:]
        var linesByEvent: [Event: Int] = [:]
        /// The number of suppressed events, by kind and caller name. The access list bounds the number of names.
        var omitted: [Kind: [String: Int]] = [:]
    }

    private let state = Mutex(State())

    package func note(_ event: Event) {
        state.withLock { state in
            guard state.linesByKind[event.kind, default: 0] < Self.linesPerKind,
                state.linesByEvent[event, default: 0] < Self.linesPerEvent
            else { return state.omitted[event.kind, default: [:]][event.name, default: 0] += 1 }
            state.linesByKind[event.kind, default: 0] += 1
            state.linesByEvent[event, default: 0] += 1
            state.pending.append(event)
        }
    }

    /// Removes and returns the events since the last call.
    /// - Parameter endsPeriod: whether to also append summaries of the suppressed events, and reset the quotas.
    package func take(endsPeriod: Bool) -> [Event] {
        state.withLock { state in
            guard endsPeriod else { return exchange(&state.pending, with: []) }
            let ended = exchange(&state, with: State())
            return ended.pending
                + ended.omitted.flatMap { kind, counts in
                    counts.map { Event(kind, name: $0, host: "", "\($1) more that are not logged individually") }
                }
        }
    }
}
