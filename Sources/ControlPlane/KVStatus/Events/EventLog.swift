package import KVCore
package import KVMetadata
import Synchronization

/// The latest events that one node has witnessed. Each kind has its own room, so that no flood hides a failover.
package final class EventLog: Sendable {
    private struct Entry {
        var event: NodeEvent
        var start: MonotonicTime
        /// It is nil while the event lasts.
        var end: MonotonicTime?
    }

    private struct State {
        /// The most recently changed entry is the last.
        var entries: [Entry] = []
        var counts: [NodeEvent.Kind: Int] = [:]
    }

    package static let entriesPerKind = 32
    private static let maxTextLength = 400
    /// An event that recurs within this time continues its entry.
    private static let repeatMilliseconds: UInt64 = 30_000

    private let state = Mutex(State())

    package init() {}

    /// How often each kind has happened since the start.
    package var counts: [NodeEvent.Kind: Int] { state.withLock { $0.counts } }

    /// Adds an event, or updates the one that is still going on.
    /// - Parameter end: nil if the event lasts. A later call must then end it.
    package func note(_ event: NodeEvent, from start: MonotonicTime, to end: MonotonicTime?) {
        var entry = Entry(event: event, start: start, end: end)
        entry.event.text = String(event.text.prefix(Self.maxTextLength))
        entry.event.details = String(event.details.prefix(Self.maxTextLength))
        let kind = event.kind
        state.withLock { state in
            var added = event.count
            if let index = state.entries.lastIndex(where: { Self.continues($0, with: entry) }) {
                let earlier = state.entries.remove(at: index)
                if earlier.end == nil, !kind.isTally { added = 0 }
                entry.start = earlier.start
                entry.event.count = earlier.event.count + added
            }
            state.counts[kind, default: 0] += added
            state.entries.append(entry)
            if let index = Self.surplus(of: kind, in: state.entries) { state.entries.remove(at: index) }
        }
    }

    /// The entry to drop if a kind has too many. It is the oldest of the token and node that have most, so that a flood
    /// only displaces itself.
    private static func surplus(of kind: NodeEvent.Kind, in entries: [Entry]) -> Int? {
        let ofKind = entries.indices.filter { entries[$0].event.kind == kind }
        guard ofKind.count > entriesPerKind else { return nil }
        let groups = Dictionary(grouping: ofKind) { [entries[$0].event.author, entries[$0].event.node] }.values
        let most = groups.map(\.count).max()
        return groups.filter { $0.count == most }.map { $0[0] }.min()
    }

    private static func continues(_ earlier: Entry, with next: Entry) -> Bool {
        guard earlier.event.node == next.event.node, earlier.event.resembles(next.event) else { return false }
        guard let end = earlier.end else { return true }
        return !next.event.kind.isOutage && !next.event.kind.isPartOfOutage && next.start < end + repeatMilliseconds
    }

    /// - Parameter withDetails: whether the reader is an administrator.
    package func reports(now: MonotonicTime, withDetails: Bool) -> [EventReport] {
        state.withLock { $0.entries }.map { entry in
            EventReport(
                kind: entry.event.kind.rawValue,
                node: entry.event.node,
                topic: entry.event.topic,
                text: entry.event.text,
                details: withDetails ? entry.event.details : "",
                ageMilliseconds: now.milliseconds(since: entry.start),
                durationMilliseconds: (entry.end ?? now).milliseconds(since: entry.start),
                isOngoing: entry.end == nil,
                count: entry.event.count
            )
        }
    }
}
