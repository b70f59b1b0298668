import KVCore
import KVMetadata
import KVShardMap
import KVWire

/// Measures a node's links to the other nodes with heartbeats. Each node's measurements form a row, which it includes
/// in its heartbeat responses. The rows make up the `LinkMatrix`, which decides which replicas stay in a shard during a
/// partition (rule R8 of docs/internals/replication.md).
///
/// Partners, the nodes that share a shard, exchange several heartbeats in each lease. The others exchange rare ones,
/// unless one of the two makes a `survey`, or a third node reports one of them as down.
///
/// Times are given in lease periods, one second by default.
///
/// A link has these states:
/// - Down: no heartbeat has had an answer for 0.5 s, and the link is late, because stalls at both ends can take as
///   long. Or an AppendEntries request has timed out in the last 2 s, and none has succeeded since.
/// - Late: in the last 3 s a heartbeat or an AppendEntries request has failed, or a heartbeat took 0.3 s, unless its
///   answer may have waited for this node's pause.
/// - Slow: for 5 s the node's answers and flushes usually took 20 ms longer than its fastest answer, and four times as
///   long as other nodes'.
///
/// - A node that wakes from a pause must not blame the others. So silence is measured in the time that the node has
///   run: at most 75 ms from one timer tick to the next. Leases use real time. A request does not time out while a
///   large message is being transferred.
/// - A node with a wrong MTU passes heartbeats, but loses large messages. So heartbeats and their answers have 9,000
///   bytes of padding on a down link, and for 3 s on all links of its two ends, or of a node whose AppendEntries
///   request has timed out. Such a node is detected on all its links, and stays out until it is repaired.
/// - New TLS handshakes would make a slow node slower. So after a timeout a connection is replaced at once only if TCP
///   is retransmitting on it, and otherwise after 3 s of silence. Its other requests count as timed out.
struct LinkMonitor: Sendable {
    /// The state that a node reports in its heartbeat responses, and that affects its shards.
    struct Condition: Sendable, Equatable {
        var hasRoom = true
        /// Bit N is set if Redis database N has reached its memory limit at the node.
        var fullDatabases: UInt16 = 0
        /// Whether the node is shutting down.
        var isLeaving = false
        /// Whether the node's disk has failed.
        var diskFails = false
        var isDiskNearlyFull = false
    }

    /// The resource usage that a node reports. Unlike a `Condition`, it does not affect any shard's membership.
    struct Capacity: Sendable, Equatable {
        var diskFails = false
        /// Whether the node is copying a shard, and is making progress.
        var isCopying = false
        var memoryPercent = 0
        var hasCrowdedCalls = false
    }

    /// One node's measurements of its links to the other nodes.
    struct Row: Sendable, Equatable {
        /// The nodes to which a heartbeat or an AppendEntries request has gone unanswered for half a lease, with no
        /// success of that kind since.
        var down: [String] = []
        /// The nodes to which a request has failed in the last three leases, or that took longer to answer a heartbeat
        /// than the stall of a healthy node explains.
        var late: [String] = []
        /// The partners that answer much more slowly than the other nodes.
        var slow: [String] = []
        /// The partners that refuse connections, or are silent and have left a request unanswered for too long.
        var accused: [String] = []
    }

    /// The changes that a heartbeat response has revealed about a peer.
    struct News {
        /// Whether this is the peer's first response.
        var isFirstContact = false
        /// Whether the response follows a period of silence.
        var isReturn = false
        var isNewProcess = false
        var hasNewCondition = false
    }

    private struct Link {
        let node: String
        /// When this node began to monitor the peer. Until the first response, silence is measured from this time.
        var knownSince: MonotonicTime
        /// Whether this node sends heartbeats to the peer.
        var isCalled = true
        /// Whether the shard map or a replica list names the peer, so that all nodes send it heartbeats.
        var isNamed = true
        /// When the next heartbeat is due, or nil while one is in flight.
        var nextHeartbeatAt: MonotonicTime? = .zero
        /// When the last heartbeat was sent.
        var askedAt = MonotonicTime.zero
        /// When the first heartbeat since the last answer was sent.
        var unansweredSince: MonotonicTime?
        /// Whether the next heartbeat is due at once, because of an accusation or a new process.
        var isUrgent = false
        var isPartner = true
        /// Until when the peer wants frequent heartbeats.
        var frequentUntil = MonotonicTime.zero
        /// Whether the next heartbeat is a rare one.
        var isResting = false
        /// For how long after `contactAt` the peer's silence does not count, because it was not asked.
        var rest: UInt64 = 0

        /// The send time of the last heartbeat that the peer answered. The following fields come from that answer.
        var contactAt = MonotonicTime.zero
        var process: UInt64 = 0
        var knownChange: UInt64 = 0
        var condition = Condition()
        var capacity = Capacity()
        var row = Row()
        /// Whether the peer gets no answers from this node.
        var isUnreached = false
        var mastersHash: UInt64 = 0

        /// When the peer's last heartbeat arrived.
        var requestReceivedAt = MonotonicTime.zero
        /// The nodes that this heartbeat has accused.
        var requestAccused: [String] = []
        /// When this node first heard from the peer's current process. Silence before that time does not make the link
        /// down.
        var processSince = MonotonicTime.zero
        /// Until when the link counts as down because an AppendEntries request timed out. A successful one clears it.
        var appendsFailUntil = MonotonicTime.zero
        /// When the first of the AppendEntries requests that have lately timed out was sent, and when the last one
        /// timed out.
        var unansweredAppends: ClosedRange<MonotonicTime>?
        var lateUntil = MonotonicTime.zero
        var slowUntil = MonotonicTime.zero
        /// When the link went down, or nil if it is up.
        var downSince: MonotonicTime?
        /// Whether the last heartbeat's connection was refused, and no new process has been heard since it was sent.
        var isRefused = false
        var accusedSince: MonotonicTime?
        var isLost = false
        /// When the peer was logged as lost, or nil if it has since been logged as back.
        var reportedLostAt: MonotonicTime?
        /// When the peer was last known to be shut down, or not to have started yet.
        var stoppedAt: MonotonicTime?
        var quality = LinkQuality()

        /// The time from which the peer's silence is measured.
        var heardAt: MonotonicTime { max(contactAt + rest, knownSince) }
    }

    /// Padding that makes a heartbeat exceed even a jumbo frame, to detect links that lose only large packets.
    private static let padding = [UInt8](repeating: 0, count: 9000)
    /// The minimum response delay at which a peer counts as slow. Its delay must also be at least four times the median
    /// of all peers.
    private static let slowMilliseconds: UInt64 = 20
    /// How long Linux retransmits unacknowledged bytes by default before it closes their connection, rounded up.
    private static let retransmissionMilliseconds: UInt64 = 16 * 60_000

    private let times: ReplicationTimes
    private let disabled: Ablations
    private var links: [Link] = []
    private var indices: [String: Int] = [:]
    /// Silence is measured by this clock.
    private(set) var clock: RunningClock
    var now: MonotonicTime { clock.now }
    /// Until this time all heartbeats are padded, to test the other links with large packets after one has failed.
    private var padsUntil = MonotonicTime.zero
    /// Until this time heartbeats are sent four times as often.
    private var probesUntil = MonotonicTime.zero
    /// Until this time all peers get frequent heartbeats.
    private var surveysUntil = MonotonicTime.zero
    /// The nodes that some row reports as down.
    private var suspects: Set<String> = []

    /// This node's row and the combined matrix, as of the last `refresh`.
    private(set) var row = Row()
    private(set) var matrix = LinkMatrix()
    /// The nodes that this one accuses, each with the others that have accused it since (P6).
    private(set) var accusations: [String: Set<String>] = [:]
    /// The nodes that at least half of their partners, and at least two, report as slow. This node may be one of them.
    private(set) var slowNodes: Set<String> = []

    init(times: ReplicationTimes, disabled: Ablations = [], now: MonotonicTime) {
        self.times = times
        self.disabled = disabled
        clock = RunningClock(retention: 2 * times.lease, now: now)
    }

    private subscript(node: String) -> Link? { indices[node].map { links[$0] } }

    /// Starts monitoring a node, unless it is already monitored, and returns the index of its link.
    @discardableResult
    mutating func add(_ node: String) -> Int {
        if let index = indices[node] { return index }
        links.append(Link(node: node, knownSince: now))
        indices[node] = links.count - 1
        return links.count - 1
    }

    func isKnown(_ node: String) -> Bool { indices[node] != nil }

    // MARK: Time

    /// Advances the clock. Call it before each input, because any input may be the first after a pause of the process.
    mutating func advance(to time: MonotonicTime) { clock.advance(to: time) }

    /// Whether this process has paused for so long that a round trip says nothing about the link's quality.
    private func hasPaused(since time: MonotonicTime) -> Bool { clock.paused(since: time) > times.heartbeat / 2 }

    /// Whether a heartbeat has taken longer than the stalls of healthy nodes explain. Just after a pause of this
    /// process that is unknown, because the answer may have waited here.
    private func isOverdue(sentAt: MonotonicTime) -> Bool {
        now >= sentAt + times.lateness && clock.paused(since: now.earlier(by: ReplicationTimes.tick / 2)) == 0
    }

    /// Runs the periodic checks: which peers get heartbeats, which are slow, and which are lost or back.
    ///
    /// A peer gets heartbeats only while the shard map or a shard's replica list names it, or while it sends heartbeats
    /// itself. The registry never forgets a node, and an old node's address may belong to another program by now.
    /// - Returns: the events to log for the operator.
    mutating func tick(_ roster: Roster, _ neighborhood: TopologySummary) -> [ReplicationEvent] {
        clock.tick()
        findSlowLinks()
        var events: [ReplicationEvent] = []
        for index in links.indices {
            var link = links[index]
            defer { links[index] = link }
            let isCalling = link.requestReceivedAt > .zero && now < link.requestReceivedAt + 5 * times.lease
            link.isNamed = roster.isInMap(link.node) || neighborhood.nodesInViews.contains(link.node)
            let isCalled = roster.map == nil || link.isNamed || isCalling
            link.isPartner = roster.map == nil || neighborhood.partners.contains(link.node)
            if isCalled && !link.isCalled { link.knownSince = now }
            link.isCalled = isCalled
            guard isCalled else { continue }
            let registered = roster.registrations[link.node]?.node.process
            if registered == nil || registered == link.process && link.condition.isLeaving { link.stoppedAt = now }

            // Report a peer as lost once its process has exited, or after two leases of silence. That is later than the
            // failover, so that a short stall is not logged.
            let hasEnded = roster.hasExited(link.process)
            let wasExpected = link.contactAt > .zero || now > link.knownSince + 5 * times.lease
            link.isLost = wasExpected && (hasEnded || clock.running(since: link.heardAt) > 2 * times.lease)
            if link.isLost, link.reportedLostAt == nil {
                link.reportedLostAt = now
                let silence = now.milliseconds(since: max(link.contactAt, link.knownSince))
                events.append(.peerLost(node: link.node, silentMilliseconds: silence, hasEnded: hasEnded))
            } else if !link.isLost, let lostAt = link.reportedLostAt, link.contactAt >= lostAt {
                // A restarted peer sends heartbeats before it answers one, and is back only once it has answered.
                link.reportedLostAt = nil
                events.append(.peerBack(node: link.node))
            }
        }
        return events
    }

    private mutating func findSlowLinks() {
        let delays = links.filter(isAnswering).compactMap(\.quality.delayMilliseconds).sorted()
        guard let longest = delays.last, longest >= Self.slowMilliseconds else { return }
        let limit = max(Self.slowMilliseconds, 4 * delays[(delays.count - 1) / 2])
        for index in links.indices where isAnswering(links[index]) {
            if links[index].quality.delayMilliseconds ?? 0 >= limit { links[index].slowUntil = now + times.slowness }
        }
    }

    // MARK: The matrix

    /// Brings the row and the matrix up to date. Call it after each input.
    mutating func refresh(_ roster: Roster) {
        row = Row()
        var rows: [(node: String, row: Row)] = []
        for index in links.indices where links[index].isCalled {
            let name = links[index].node
            if links[index].nextHeartbeatAt == nil, isOverdue(sentAt: links[index].askedAt) {
                links[index].lateUntil = now + times.isolation
            }
            if isDown(links[index]) {
                links[index].downSince = links[index].downSince ?? now
                if now < links[index].appendsFailUntil { links[index].lateUntil = now + times.isolation }
                row.down.append(name)
            } else {
                links[index].downSince = nil
                if now < links[index].lateUntil { row.late.append(name) }
                if links[index].isPartner, now < links[index].slowUntil { row.slow.append(name) }
            }
            if isAnswering(links[index]), !disabled.contains(.rows) { rows.append((name, links[index].row)) }
        }
        refreshAccusations()
        rows.append((roster.node, row))

        var next = LinkMatrix()
        var accusers = [String: Int]()
        for (name, row) in rows where row != Row() {
            next.add(rowOf: name, down: row.down, late: row.late)
            for other in row.slow { accusers[other, default: 0] += 1 }
        }
        suspects = Set(rows.lazy.flatMap(\.row.down))
        next.absent = Set(
            links.lazy.filter { !$0.isNamed || $0.process == 0 || roster.hasExited($0.process) }.map(\.node)
        )
        slowNodes = Set(
            accusers.filter { name, count in
                count >= 2 && 2 * count >= min(rows.count, roster.partnerCounts[name, default: 0] + 1)
            }.keys
        )
        let broken = next.down.subtracting(exchange(&matrix, with: next).down)
        if broken.contains(where: { [$0.first, $0.second].contains(roster.node) }) {
            padsUntil = now + times.isolation
        }
    }

    private mutating func refreshAccusations() {
        accusations = [:]
        for index in links.indices {
            guard isAccused(links[index]) else {
                links[index].accusedSince = nil
                continue
            }
            let name = links[index].node
            if links[index].accusedSince == nil {
                links[index].accusedSince = now
                for other in links.indices where links[other].isPartner && other != index {
                    links[other].isUrgent = true
                }
            }
            let since = links[index].accusedSince ?? now
            let others = links.filter { $0.contactAt >= since && isAnswering($0) && $0.row.accused.contains(name) }
            row.accused.append(name)
            accusations[name] = Set(others.map(\.node))
        }
    }

    /// Silence alone does not suffice, because a healthy stall and a long round trip can add up to that.
    private func isAccused(_ link: Link) -> Bool {
        guard link.isCalled, link.isPartner else { return false }
        if link.isRefused { return true }
        guard var since = link.unansweredSince, isSilent(link), isDown(link) else { return false }
        if now < link.appendsFailUntil, let appends = link.unansweredAppends { since = min(since, appends.lowerBound) }
        return clock.running(since: max(since, link.processSince)) >= times.accusation
    }

    // MARK: This node's heartbeats

    /// Whether a heartbeat should be sent without waiting for the next tick.
    var hasUrgentHeartbeat: Bool { links.contains { $0.isUrgent && $0.isCalled && $0.nextHeartbeatAt != nil } }

    /// Sends heartbeats more often for a moment, so that a link which loses only some packets shows that sooner.
    mutating func probe() { probesUntil = now + times.silence }

    /// Has all links of this node measured from both ends at the pace of partners, for one lease.
    mutating func survey() { surveysUntil = now + times.lease }

    private func wantsFrequent(_ link: Link) -> Bool {
        link.isPartner || now < surveysUntil || link.downSince == nil && suspects.contains(link.node)
    }

    private func isFrequent(_ link: Link) -> Bool { wantsFrequent(link) || now < link.frequentUntil }

    /// The heartbeats to send now. Each node has at most one under way.
    mutating func dueHeartbeats(_ roster: Roster, wall: WallTime) -> [(node: String, HeartbeatRequest)] {
        var due: [(node: String, HeartbeatRequest)] = []
        for index in links.indices {
            guard links[index].isCalled, let time = links[index].nextHeartbeatAt,
                now >= time || links[index].isUrgent || links[index].isResting && isFrequent(links[index])
            else { continue }
            var link = links[index]
            defer { links[index] = link }
            link.nextHeartbeatAt = nil
            link.askedAt = now
            link.unansweredSince = link.unansweredSince ?? now
            link.isUrgent = false
            link.isResting = false
            link.rest = min(link.rest, now.milliseconds(since: link.contactAt + times.heartbeat))
            var request = HeartbeatRequest(
                node: roster.node,
                process: roster.process,
                incarnation: roster.incarnation,
                knownProcess: link.process,
                knownChange: link.knownChange,
                wallMilliseconds: wall.milliseconds
            )
            request.isFrequent = wantsFrequent(link)
            // Pad the heartbeat, or a link that loses only large packets would appear to have recovered.
            if now < padsUntil || link.downSince != nil, !disabled.contains(.padding) { request.padding = Self.padding }
            due.append((link.node, request))
        }
        return due
    }

    /// Records a failed heartbeat. Returns the id of the peer's last known process, or 0 if there is none.
    mutating func heartbeatFailed(_ node: String, sentAt: MonotonicTime, isRefused: Bool) -> UInt64 {
        let index = add(node)
        let isOutage = !hasPaused(since: sentAt) && links[index].contactAt > .zero
        links[index].quality.noteFailedHeartbeat(isRefused: isRefused, isOutage: isOutage, now: now)
        links[index].isRefused = isRefused && sentAt >= links[index].processSince
        // A pause of this process that makes a request time out is no healthy one, so it counts against its links too.
        links[index].lateUntil = now + times.isolation
        // After a timeout the next heartbeat is due at once, because the peer may only have paused briefly.
        let isResting = links[index].downSince != nil && !isFrequent(links[index])
        links[index].isResting = isResting
        links[index].nextHeartbeatAt = sentAt + (isResting ? times.rareHeartbeat : times.heartbeat / 2)
        return links[index].process
    }

    mutating func heartbeatAnswered(_ node: String, sentAt: MonotonicTime, _ answer: HeartbeatResponse) -> News {
        let index = add(node)
        // A late response is a sign of packet loss, which TCP hides by retransmitting.
        let isLate = !hasPaused(since: sentAt) && now >= sentAt + times.heartbeat
        var news = News(isNewProcess: note(answer.process, at: index))
        var link = links[index]
        defer { links[index] = link }
        link.quality.noteAnswer(isLate: isLate, now: now)
        if !hasPaused(since: sentAt) {
            link.quality.noteDelay(roundTrip: now.milliseconds(since: sentAt), flush: UInt64(answer.flushMilliseconds))
        }
        if isOverdue(sentAt: sentAt) { link.lateUntil = now + times.isolation }
        news.isFirstContact = link.contactAt == .zero
        news.isReturn = sentAt > link.contactAt + link.rest + times.silence
        link.contactAt = max(link.contactAt, sentAt)
        link.knownChange = answer.change
        link.unansweredSince = nil
        link.isRefused = false
        link.isUnreached = answer.isUnreached
        link.mastersHash = answer.mastersHash
        link.row = Row(down: answer.down, late: answer.late, slow: answer.slow, accused: answer.accused)
        link.capacity = Capacity(
            diskFails: answer.diskFails,
            isCopying: answer.isCopying,
            memoryPercent: answer.memoryPercent,
            hasCrowdedCalls: answer.callsCrowded
        )

        let hasLearned = news.isNewProcess || !answer.views.isEmpty
        let interval = now < probesUntil ? times.heartbeat / 4 : times.heartbeat
        let isWelcome = answer.isGranted && !answer.isUnreached
        link.nextHeartbeatAt = isWelcome ? sentAt + interval : hasLearned ? now : now + times.heartbeat / 4
        link.isResting = !isFrequent(link)
        link.rest = link.isResting ? times.rareHeartbeat - times.heartbeat : 0
        if link.isResting { link.nextHeartbeatAt = sentAt + times.rareHeartbeat }

        let condition = Condition(
            hasRoom: answer.hasRoom,
            fullDatabases: UInt16(truncatingIfNeeded: answer.fullDatabases),
            isLeaving: answer.isLeaving,
            diskFails: answer.diskFails,
            isDiskNearlyFull: answer.isDiskNearlyFull
        )
        news.hasNewCondition = exchange(&link.condition, with: condition) != condition
        return news
    }

    // MARK: The heartbeats of others

    /// Records a peer's heartbeat, and returns whether it comes from a new process.
    mutating func heartbeatReceived(_ request: HeartbeatRequest) -> Bool {
        let index = add(request.node)
        links[index].requestReceivedAt = now
        links[index].requestAccused = request.accused
        let isNew = note(request.process, at: index)
        // A peer that is back need not wait for the next rare heartbeat.
        if request.isFrequent || isNew || links[index].downSince != nil {
            links[index].frequentUntil = now + times.silence
        }
        if isNew || request.accused != links[index].row.accused { links[index].isUrgent = true }
        for name in request.accused where !links[index].row.accused.contains(name) {
            if let accused = indices[name] { links[accused].isUrgent = true }
        }
        return isNew
    }

    /// Records the peer's process, and returns whether it is new. A new process resets the link's fault history.
    private mutating func note(_ process: UInt64, at index: Int) -> Bool {
        guard process != links[index].process else { return false }
        var link = links[index]
        defer { links[index] = link }
        link.process = process
        link.processSince = now
        link.knownChange = 0
        link.appendsFailUntil = .zero
        link.slowUntil = .zero
        link.isRefused = false
        link.row = Row()
        link.quality.forgetFaults()
        return true
    }

    // MARK: AppendEntries requests

    /// Marks the link as down after an AppendEntries request timed out. If this process has paused meanwhile, it takes
    /// more timeouts.
    mutating func appendTimedOut(_ node: String) {
        let index = add(node)
        // If only large packets are lost, small AppendEntries requests may succeed between the timeouts. Padded
        // heartbeats never do.
        if links[index].downSince == nil { padsUntil = now + times.isolation }
        var since = now.earlier(by: times.silence)
        if let earlier = links[index].unansweredAppends, clock.running(since: earlier.upperBound) < 2 * times.lease {
            since = earlier.lowerBound
        }
        links[index].unansweredAppends = since...now
        links[index].lateUntil = now + times.isolation
        guard clock.running(since: since) >= times.silence else { return }
        links[index].appendsFailUntil = now + 2 * times.lease
        links[index].quality.noteOutage(now: now)
    }

    mutating func appendSucceeded(_ node: String) {
        let index = add(node)
        links[index].appendsFailUntil = .zero
        links[index].unansweredAppends = nil
    }

    // MARK: This node's row

    /// Whether the node has answered recently and its link is not down. A node that was only just added is neither in
    /// contact nor down.
    func isInContact(_ node: String) -> Bool { self[node].map { isAnswering($0) && !isDown($0) } ?? false }

    /// Whether this node's requests to the given node fail.
    func isDown(_ node: String) -> Bool { self[node].map(isDown) ?? true }

    /// Whether the node has answered a heartbeat that was sent at this time or later.
    func hasAnswered(_ node: String, since time: MonotonicTime) -> Bool { self[node]?.contactAt ?? .zero >= time }

    private func isAnswering(_ link: Link) -> Bool {
        link.contactAt > .zero && now <= link.contactAt + link.rest + times.silence
    }

    /// Whether the peer's heartbeats arrive here, even if requests to the peer fail.
    func isHeard(_ node: String) -> Bool { self[node].map { now < $0.requestReceivedAt + times.lease } ?? false }

    /// Whether a partner's heartbeats arrive here, and by its own word are answered in time.
    func getsAnswers(_ peer: String, from node: String) -> Bool {
        self[peer].map {
            $0.isPartner && now < $0.requestReceivedAt + times.silence && !$0.requestAccused.contains(node)
        } ?? false
    }

    /// Whether this node's requests reach the peer. Unlike `isDown`, it allows a new process no grace period.
    func isReached(_ node: String) -> Bool { self[node].map { !isSilent($0) && !isDown($0) } ?? false }

    /// Whether the peer has reported the opposite of `isReached` about this node.
    func isUnreached(by node: String) -> Bool { self[node]?.isUnreached ?? true }

    /// The interval between heartbeats and a stall at each end can add up to half a lease. So a link that has not been
    /// late is not silent while a heartbeat is in flight.
    private func isSilent(_ link: Link) -> Bool {
        guard clock.running(since: link.heardAt) > times.silence else { return false }
        return link.nextHeartbeatAt != nil || now < link.lateUntil
    }

    private func isDown(_ link: Link) -> Bool {
        isSilent(link) && clock.running(since: link.processSince) > times.silence || now < link.appendsFailUntil
    }

    // MARK: Observations

    func condition(of node: String) -> Condition { indices[node].map { links[$0].condition } ?? Condition() }

    func capacity(of node: String) -> Capacity { indices[node].map { links[$0].capacity } ?? Capacity() }

    /// The hash of the node's `RedisMasters`, or nil if it is not in contact.
    func mastersHash(of node: String) -> UInt64? { isInContact(node) ? self[node]?.mastersHash : nil }

    /// Whether the node is known to be lost, stopped or shutting down.
    func isAway(_ node: String) -> Bool {
        self[node].map { $0.isLost || $0.isRefused || $0.condition.isLeaving } ?? false
    }

    /// The nodes that get heartbeats.
    var calledNodes: [String] { links.filter(\.isCalled).map(\.node) }

    /// Whether the node has been silent for two lease periods, or has exited.
    func isLost(_ node: String) -> Bool { self[node]?.isLost ?? true }

    /// Whether the peer has just started: its heartbeats arrive, but it has not yet answered one from this node.
    func isStarting(_ node: String) -> Bool { self[node].map(isStarting) ?? false }

    private func isStarting(_ link: Link) -> Bool {
        link.contactAt == .zero && link.requestReceivedAt > .zero && !link.isLost
    }

    /// Whether this node has heard of the peer's process so recently that it may not have answered a heartbeat yet.
    func hasNewProcess(_ node: String) -> Bool {
        self[node].map { $0.process != 0 && clock.running(since: $0.processSince) <= times.silence } ?? false
    }

    /// The nodes that get heartbeats but are not in contact, each with the time of its last answer.
    var silentNodes: [(node: String, since: MonotonicTime, isRefused: Bool)] {
        links.filter { $0.isCalled && (!isAnswering($0) || isDown($0)) }
            .map { ($0.node, max($0.contactAt, $0.knownSince), $0.isRefused) }
    }

    /// The nodes that report that they cannot reach this one, and whose heartbeats do not arrive, each with the time of
    /// its last heartbeat. They may still answer this node, for example if a firewall blocks only this node's ports.
    var unheardNodes: [(node: String, since: MonotonicTime)] {
        links.filter { $0.isCalled && $0.isUnreached && now > nextHeartbeatDeadline(of: $0) }
            .map { ($0.node, max($0.requestReceivedAt, $0.knownSince)) }
    }

    /// The time by which the peer's next heartbeat arrives, unless there is a fault.
    private func nextHeartbeatDeadline(of link: Link) -> MonotonicTime {
        link.requestReceivedAt + times.silence + (link.isPartner ? 0 : times.rareHeartbeat)
    }

    /// Whether the peer has announced its shutdown or has never started, or did not run until a moment ago.
    func isStoppedOrJustStarted(_ node: String) -> Bool {
        self[node]?.stoppedAt.map { now < $0 + times.isolation } ?? false
    }

    /// The nodes that no longer get heartbeats, but whose old requests may still arrive, each with the time of its last
    /// answer. For example, the planner removes a node from the shard map while it is cut off.
    var departedNodes: [(node: String, since: MonotonicTime)] {
        links.filter { !$0.isCalled && now < max($0.heardAt, $0.requestReceivedAt) + Self.retransmissionMilliseconds }
            .map { ($0.node, max($0.contactAt, $0.knownSince)) }
    }

    /// The peers of the shard map, without their shards.
    func observations(_ roster: Roster) -> [PeerObservation] {
        links.filter { roster.isInMap($0.node) }.map { link in
            var peer = PeerObservation(node: link.node)
            peer.process = roster.registrations[link.node]?.node.process ?? 0
            peer.answeredAt = max(link.contactAt, link.knownSince)
            peer.hasAnswered = link.contactAt > .zero
            peer.isPartner = link.isPartner
            peer.hasExited = link.isRefused || roster.hasExited(peer.process)
            peer.isSilent = peer.hasExited || !isAnswering(link)
            peer.isLost = link.isLost
            peer.isLeaving = link.condition.isLeaving
            peer.diskFails = link.condition.diskFails
            peer.isSlow = slowNodes.contains(link.node)
            return peer
        }
    }

    /// For each peer, whether it is in contact or starting.
    var contacts: [Bool] { links.map { isAnswering($0) && !isDown($0) || isStarting($0) } }

    func statuses(_ roster: Roster, of isChosen: (String) -> Bool) -> [PeerStatus] {
        links.filter { isChosen($0.node) }.map { link in
            let hasEnded = roster.registrations[link.node].map { roster.hasExited($0.node.process) } ?? false
            return PeerStatus(
                node: link.node,
                isReached: !hasEnded && !link.quality.isFailing && isAnswering(link),
                isHeard: !hasEnded && link.requestReceivedAt > .zero && now <= nextHeartbeatDeadline(of: link),
                isLost: link.isLost,
                isUnstable: link.quality.isUnstable(now: now),
                hasEnded: hasEnded || link.quality.isRefused,
                isDown: link.downSince.map { now >= $0 + times.lease } ?? false
            )
        }
    }
}
