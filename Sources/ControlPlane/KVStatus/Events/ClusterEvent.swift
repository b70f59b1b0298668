import KVMetadata
import KVShardMap

/// One line of the cluster's history: an event as all its witnesses report it, with its aftermath and its repetitions.
package struct ClusterEvent: Sendable {
    /// How far two nodes' times for one event may differ.
    private static let slackMilliseconds: UInt64 = 3000
    /// A node's outages with one cause share a line if they are no further apart.
    private static let repeatMilliseconds: UInt64 = 300_000

    private var event: NodeEvent
    private var countsByWitness: [String: Int]
    /// What else has happened to the node in an outage.
    private var parts: [NodeEvent] = []
    /// The length of the last repetition.
    private var lastMilliseconds: UInt64
    package private(set) var nodes: [String]
    /// The times, in milliseconds since 1970.
    package private(set) var start: UInt64
    package private(set) var end: UInt64
    package private(set) var isOngoing: Bool

    private init(_ report: EventReport, witness: String, wallMilliseconds: UInt64) {
        let kind = NodeEvent.Kind(rawValue: report.kind) ?? .other
        event = NodeEvent(kind, at: report.node, topic: report.topic, report.text, details: report.details)
        countsByWitness = [witness: report.count]
        nodes = [report.node]
        start = wallMilliseconds - min(report.ageMilliseconds, wallMilliseconds)
        lastMilliseconds = min(report.durationMilliseconds, wallMilliseconds - start)
        end = start + lastMilliseconds
        isOngoing = report.isOngoing
    }

    package var kind: NodeEvent.Kind { event.kind }

    package var topic: String { event.topic }

    package var count: Int { countsByWitness.values.reduce(0) { kind.isTally ? $0 + $1 : max($0, $1) } }

    /// What has happened to `nodes`, how often, and for how long.
    package var text: String {
        var clauses = [event.details.isEmpty ? event.text : event.details] + parts.map(\.text)
        if kind == .silence {
            clauses[0] += ", as seen by \(countsByWitness.keys.sorted(by: NaturalOrder.precedes).listed)"
        }
        if kind.isOutage {
            clauses.append("\(isOngoing ? "out" : "was out") for \(NodeEvent.text(milliseconds: lastMilliseconds))")
        }
        let text = clauses.joined(separator: "; ").onOneLine
        let length = NodeEvent.text(milliseconds: end - start)
        if count > 1 { return "\(text) (\(count) times in \(length))" }
        let needsLength = end - start >= 1000 && !kind.isOutage && !kind.isTally && kind != .stall
        return needsLength ? "\(text) (for \(length))" : text
    }

    /// Combines the reports of all nodes. What still lasts comes first, and then what has ended last.
    static func history(of statuses: [GetStatusResponse]) -> [ClusterEvent] {
        let reports = statuses.flatMap { status in
            status.events.map { ClusterEvent($0, witness: status.node, wallMilliseconds: status.wallMilliseconds) }
        }
        let events = merge(reports) { $0.isNear($1, within: slackMilliseconds) }
        let lines = merge(foldIntoOutages(events).compactMap { $0.reattributed(given: reports) }) {
            ($0.kind.isOutage || $0.kind.isPartOfOutage) && $0.kind != .copy
                && $0.isNear($1, within: repeatMilliseconds)
                && $0.causes == $1.causes
        }
        return lines.sorted { ($0.isOngoing ? .max : $0.end, $0.start) > ($1.isOngoing ? .max : $1.end, $1.start) }
    }

    /// Corrects an event that blames the network for a stalled or saturated node, which its witness cannot tell apart.
    /// Returns nil if that node's own event replaces it.
    private func reattributed(given reports: [ClusterEvent]) -> ClusterEvent? {
        if kind == .network {
            let causes = reports.filter {
                [.stall, .overload].contains($0.kind) && $0.isNear(self, within: StallReporter.windowMilliseconds)
            }
            let busy = Set(causes.flatMap(\.nodes))
            // The topic lists the peers, as in "n1, n2 and n3".
            let peers = topic.split { $0 == " " || $0 == "," }.map(String.init).filter { $0 != "and" }
            return busy.isSuperset(of: nodes) || !peers.isEmpty && busy.isSuperset(of: peers) ? nil : self
        }
        let cause = OutageTracker.Cause.links
        guard kind == .failover, topic == cause.rawValue else { return self }
        let stall = reports.first { $0.kind == .stall && $0.end >= start && $0.start <= start + 1000 }
        guard let stall else { return self }
        var corrected = self
        corrected.event.text =
            "was dropped while \(stall.nodes.listed) stalled\(event.text.dropFirst(cause.text.count))"
        return corrected
    }

    /// What the node itself has said about its outage.
    private var causes: [NodeEvent.Kind] { parts.map(\.kind).filter { $0 == .stall || $0 == .cutOff } }

    private func isNear(_ other: ClusterEvent, within gap: UInt64) -> Bool {
        max(start, other.start) - min(max(start, other.start), end, other.end) <= gap
    }

    private static func merge(_ events: [ClusterEvent], if belongTogether: (ClusterEvent, ClusterEvent) -> Bool)
        -> [ClusterEvent]
    {
        var merged: [ClusterEvent] = []
        for next in events.sorted(by: { $0.start < $1.start }) {
            let isOfOneNode = next.kind.isOutage || next.kind.isPartOfOutage
            let index = merged.lastIndex {
                $0.event.resembles(next.event) && (!isOfOneNode || $0.nodes == next.nodes) && belongTogether($0, next)
            }
            if let index { merged[index].add(next) } else { merged.append(next) }
        }
        return merged
    }

    private mutating func add(_ later: ClusterEvent) {
        // Of two witnesses the earlier one has seen more, but a node knows best how it has started.
        let isRepetition = later.start > end && !Set(later.countsByWitness.keys).isDisjoint(with: countsByWitness.keys)
        if isRepetition || later.countsByWitness[event.node] != nil {
            event = later.event
            parts = later.parts
            lastMilliseconds = later.lastMilliseconds
        }
        countsByWitness.merge(later.countsByWitness, uniquingKeysWith: +)
        nodes = Set(nodes + later.nodes).sorted(by: NaturalOrder.precedes)
        end = max(end, later.end)
        isOngoing = isOngoing || later.isOngoing
    }

    /// Makes one event of an outage, however its witnesses explain it, and of its node's stall, restart and copy.
    private static func foldIntoOutages(_ events: [ClusterEvent]) -> [ClusterEvent] {
        var outages: [ClusterEvent] = []
        for kind in [NodeEvent.Kind.shutdown, .failover, .silence] {
            // If one witness has kept hearing from the node, then only links have failed.
            let heard = events.filter { $0.event.topic == OutageTracker.Cause.links.rawValue }
            let unheard = events.filter { $0.event.topic != OutageTracker.Cause.links.rawValue }
            for next in heard + unheard where next.kind == kind {
                let isKnown = outages.contains { known in
                    known.nodes == next.nodes && known.isNear(next, within: 0)
                        && (kind == .silence
                            || Set(known.countsByWitness.keys).isDisjoint(with: next.countsByWitness.keys))
                }
                if !isKnown { outages.append(next) }
            }
        }
        var others: [ClusterEvent] = []
        for next in events where !next.kind.isOutage {
            let index = outages.firstIndex { $0.nodes == next.nodes && $0.isNear(next, within: 500) }
            // A node that restarts again and again within one outage gets a line for that.
            guard next.kind.isPartOfOutage, let index,
                next.kind != .restart
                    || events.count(where: { $0.isRestart(during: outages[index]) }) + next.count - 1
                        <= outages[index].count
            else {
                others.append(next)
                continue
            }
            outages[index].parts.removeAll { $0.resembles(next.event) }
            outages[index].parts.append(next.event)
        }
        return outages + others
    }

    private func isRestart(during outage: ClusterEvent) -> Bool {
        kind == .restart && nodes == outage.nodes && isNear(outage, within: 0)
    }
}

extension ClusterStatus {
    /// What has happened lately, as far as the nodes that answer remember it. The newest comes first.
    package var history: [ClusterEvent] { ClusterEvent.history(of: statuses) }

    /// The median of the nodes' times, in milliseconds since 1970. It is nil if none has told its time.
    package var wallMilliseconds: UInt64? {
        let times = statuses.map(\.wallMilliseconds).filter { $0 > 0 }.sorted()
        return times.isEmpty ? nil : times[times.count / 2]
    }
}
