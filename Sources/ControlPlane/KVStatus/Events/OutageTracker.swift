package import KVCore
package import KVMembership

/// Turns successive observations of the other nodes into events: one for each outage, however many shards it affects,
/// and one for each restart.
package struct OutageTracker: Sendable {
    /// If there are signs of several causes, the first of these counts.
    enum Cause: String, CaseIterable {
        case shutdown, disk, exit, silence, slowness, restart, links

        var text: String {
            switch self {
            case .shutdown: "was shut down"
            case .disk: "its disk failed"
            case .exit: "crashed or was killed"
            case .silence: "stopped responding"
            case .slowness: "was much slower than the others"
            case .restart: "was restarted"
            case .links: "kept running, but one of its links failed"
            }
        }

        func shows(in peer: PeerObservation) -> Bool {
            switch self {
            case .shutdown: peer.isLeaving
            case .disk: peer.diskFails
            case .exit: peer.hasExited
            case .silence: peer.isSilent
            case .slowness: peer.isSlow
            case .restart: !peer.heldEarlier.isEmpty
            case .links: true
            }
        }
    }

    private struct Outage {
        /// The time of the peer's last answer before it.
        let start: MonotonicTime
        let noticedAt: MonotonicTime
        var signs: Set<Cause> = []
        var hasResigned = false
        /// The shards that have gone on without the peer, and when the last of them did.
        var dropped: Set<Int> = []
        var droppedAt = MonotonicTime.zero
        /// What the log has about it.
        var noted: NodeEvent?

        func event(at node: String) -> NodeEvent {
            let cause = Cause.allCases.first(where: signs.contains) ?? .links
            let shards = dropped.count == 1 ? "1 shard" : "\(dropped.count) shards"
            if cause == .shutdown {
                return NodeEvent(
                    .shutdown,
                    at: node,
                    cause.text + (dropped.isEmpty ? "" : ", and handed \(shards) over")
                )
            }
            if dropped.isEmpty { return NodeEvent(.silence, at: node, topic: cause.rawValue, cause.text) }
            let length = NodeEvent.text(milliseconds: droppedAt.milliseconds(since: start))
            return NodeEvent(
                .failover,
                at: node,
                topic: cause.rawValue,
                "\(cause.text); \(shards) failed over within \(length)"
            )
        }
    }

    /// The signs of a cause may come this much later than the failover.
    private static let signMilliseconds: UInt64 = 600

    private var peers: [String: PeerObservation] = [:]
    private var outages: [String: Outage] = [:]
    /// When an outage in the log was last going on.
    package private(set) var lastOutageAt: MonotonicTime?

    package init() {}

    /// Whether the passing of time alone may make an event.
    package var isFollowingOutage: Bool { !outages.isEmpty }

    /// - Parameter isCutOff: whether the observer hears no majority, so that silence says nothing about its peers.
    package mutating func observe(_ observed: [PeerObservation], isCutOff: Bool, now: MonotonicTime, log: EventLog) {
        let earlier = exchange(&peers, with: Dictionary(uniqueKeysWithValues: observed.map { ($0.node, $0) }))
        for (node, outage) in outages where peers[node] == nil {
            if let event = outage.noted { log.note(event, from: outage.start, to: now) }
            outages[node] = nil
        }
        for peer in observed {
            guard let before = earlier[peer.node], before.process != 0 else { continue }
            if peer.process != before.process {
                log.note(NodeEvent(.restart, at: peer.node, "restarted"), from: now, to: now)
            }
            // A quick restart can come before the failover.
            if before.hasAnswered { peers[peer.node]?.held.formUnion(before.held.intersection(peer.heldEarlier)) }
            follow(peer, after: before, isCutOff: isCutOff, now: now, log: log)
        }
    }

    private mutating func follow(
        _ peer: PeerObservation,
        after before: PeerObservation,
        isCutOff: Bool,
        now: MonotonicTime,
        log: EventLog
    ) {
        // Only a partner asks often enough to know the time and the cause.
        let dropped = before.isPartner && before.hasAnswered ? before.held.intersection(peer.lacking) : []
        guard outages[peer.node] != nil || peer.isSilent || !dropped.isEmpty else { return }
        var outage = outages[peer.node] ?? Outage(start: peer.answeredAt, noticedAt: now)
        if !dropped.isSubset(of: outage.dropped) { outage.droppedAt = now }
        outage.dropped.formUnion(dropped)
        if outage.noted == nil {
            outage.signs.formUnion(Cause.allCases.filter { $0.shows(in: peer) })
            if peer.process != before.process { outage.signs.insert(.exit) }
            if Cause.restart.shows(in: before) { outage.signs.insert(.restart) }
            // The end of a process that this one has not heard lately may have been a shutdown.
            if !peer.hasAnswered || !peer.isPartner { outage.signs.remove(.exit) }
            // A shutdown may be over before a heartbeat has told of it.
            if peer.hasResigned { outage.hasResigned = true }
            if outage.hasResigned, outage.signs.contains(.exit) { outage.signs.insert(.shutdown) }
        }
        let isOver = !peer.isSilent && outage.dropped.isDisjoint(with: peer.lacking)
        let isSerious = outage.noted != nil || !outage.dropped.isEmpty || peer.isLost && peer.isSilent && !isCutOff
        if isSerious, isOver || now >= outage.noticedAt + Self.signMilliseconds {
            let event = outage.event(at: peer.node)
            if let noted = outage.noted, !noted.resembles(event) { log.note(noted, from: outage.start, to: now) }
            log.note(event, from: outage.start, to: isOver ? now : nil)
            outage.noted = event
            lastOutageAt = now
        }
        // What a node has missed while it was cut off is no outage of its peers.
        outages[peer.node] = isOver || isCutOff && !isSerious ? nil : outage
    }
}
