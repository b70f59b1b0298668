internal import Synchronization

/// Collects changes, administrative calls and refused calls for the server's log, at a bounded rate.
///
/// Each kind of entry has its own quota per period, so a flood of unauthenticated calls cannot hide the actions of an
/// authenticated caller. Changes have a quota for each name and text, so that no change hides another; only
/// administrators can cause more than a few texts. Calls beyond a quota are counted, and reported for each name when
/// the period ends.
package final class AuditLog: Sendable {
    package enum Kind: Sendable, Hashable {
        /// A change of the cluster, or of many keys. The text continues a sentence that begins with the caller's name.
        case change
        case administrative
        /// A known caller lacks a permission.
        case denied
        /// The caller is not known.
        case unauthenticated
    }

    /// One audited call. It contains no keys or tokens, because those may be secrets.
    package struct Entry: Sendable, Hashable {
        /// The names for changes that come from a file.
        package static let tokensFile = "(tokens file)"
        package static let mapFile = "(map file)"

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

    /// The maximum number of log lines per period for each kind of entry, and for identical entries.
    package static let linesPerKind = 60
    package static let linesPerEntry = 5

    private struct Observer {
        var onChange: (@Sendable (Entry) -> Void)?
    }

    private struct Quota: Hashable {
        let kind: Kind
        var name = ""
        var text = ""
    }

    private struct State {
        var pending: [Entry] = []
        var linesByQuota: [Quota: Int] = [:]
        var linesByEntry: [Entry: Int] = [:]
        /// The number of suppressed entries, by kind and caller name. The access list bounds the number of names.
        var omitted: [Kind: [String: Int]] = [:]
    }

    private let state = Mutex(State())
    private let observer = Mutex(Observer())

    package init() {}

    /// Is called with each entry of the kind `change`, even beyond its quota, on the thread that notes it.
    package var onChange: (@Sendable (Entry) -> Void)? {
        get { observer.withLock { $0.onChange } }
        set { observer.withLock { $0.onChange = newValue } }
    }

    package func note(_ entry: Entry) {
        if entry.kind == .change { onChange?(entry) }
        let quota =
            entry.kind == .change ? Quota(kind: .change, name: entry.name, text: entry.text) : Quota(kind: entry.kind)
        state.withLock { state in
            guard state.linesByQuota[quota, default: 0] < Self.linesPerKind,
                state.linesByEntry[entry, default: 0] < Self.linesPerEntry
            else { return state.omitted[entry.kind, default: [:]][entry.name, default: 0] += 1 }
            state.linesByQuota[quota, default: 0] += 1
            state.linesByEntry[entry, default: 0] += 1
            state.pending.append(entry)
        }
    }

    /// Removes and returns the entries since the last call.
    /// - Parameter endsPeriod: whether to also append summaries of the suppressed entries, and reset the quotas.
    package func take(endsPeriod: Bool) -> [Entry] {
        state.withLock { state in
            guard endsPeriod else { return exchange(&state.pending, with: []) }
            let ended = exchange(&state, with: State())
            return ended.pending
                + ended.omitted.flatMap { kind, counts in
                    counts.map { Entry(kind, name: $0, host: "", "\($1) more that are not logged individually") }
                }
        }
    }
}
