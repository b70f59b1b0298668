import KVCore
import KVSharding
import KVWire

/// What a node knows of its links to the other nodes, and what those say of their own links. It schedules the
/// heartbeats, and judges who is silent, and which end of a broken link is to blame (R8).
struct LinkMonitor: Sendable {
    /// What another node has said of itself in its last answer.
    struct Condition: Sendable, Equatable {
        var hasRoom = true
        /// Its process is about to end.
        var isLeaving = false
        /// Its disk is far behind, so no write can be durable there.
        var isDiskBehind = false
    }

    /// What an answer to a heartbeat has changed.
    struct News {
        /// The node has never answered before.
        var isFirstContact = false
        /// It had been silent.
        var isReturn = false
        var isNewProcess = false
        var hasNewCondition = false
        /// How far its wall clock is ahead, in milliseconds, if that has just become too much.
        var wrongClock: Int64?
    }

    private struct Link {
        let node: String
        /// Since when the node is known; silence counts from then.
        var knownSince: MonotonicTime
        /// It gets heartbeats.
        var isCalled = true
        /// Nil = a heartbeat is under way.
        var nextHeartbeatAt: MonotonicTime? = .zero

        /// When the last heartbeat was sent that it answered, and the values from that answer.
        var contactAt = MonotonicTime.zero
        var process: UInt64 = 0
        var knownChange: UInt64 = 0
        var condition = Condition()
        var clockAhead: Int64 = 0
        /// The nodes that have lately failed to answer it in time, the latest first.
        var troubled: [String] = []

        /// When its last heartbeat arrived, and from which of its processes.
        var requestReceivedAt = MonotonicTime.zero
        var requestingProcess: UInt64 = 0
        /// When its last heartbeat arrived that did not complain of missing answers.
        var hearsAt = MonotonicTime.zero
        /// When it last failed to answer this node in time.
        var troubledAt: MonotonicTime?

        /// It has answered heartbeats but not a Store, so it counts as silent until this time.
        var stuckUntil = MonotonicTime.zero
        /// When the first of those Stores was sent.
        var stuckSince = MonotonicTime.zero
        /// From when on a Store that succeeds ends that silence again.
        var pardonAt = MonotonicTime.zero
        /// A Store has succeeded since the last late one.
        var storesAgain = false

        /// Its state at the last tick.
        var wasSilent = false
        var isLost = false
        var quality = LinkQuality()

        /// When it last answered, or when it became known.
        var heardAt: MonotonicTime { max(contactAt, knownSince) }
    }

    /// A greater difference between wall clocks is reported, in milliseconds.
    static let clockTolerance: UInt64 = 2000

    private let times: ReplicationTimes
    private let disabled: Set<MembershipRule>
    private var links: [Link] = []
    private var indices: [String: Int] = [:]
    private(set) var now: MonotonicTime
    private var tickedAt: MonotonicTime
    /// When this process last resumed after a pause. Other nodes do not count as silent during the pause.
    private var awakeAt: MonotonicTime

    init(times: ReplicationTimes, disabled: Set<MembershipRule> = [], now: MonotonicTime) {
        self.times = times
        self.disabled = disabled
        (self.now, tickedAt, awakeAt) = (now, now, now)
    }

    private subscript(node: String) -> Link? { indices[node].map { links[$0] } }

    /// Begins to send heartbeats to a node, unless it is known already.
    @discardableResult
    mutating func add(_ node: String) -> Int {
        if let index = indices[node] { return index }
        links.append(Link(node: node, knownSince: now))
        indices[node] = links.count - 1
        return links.count - 1
    }

    func isKnown(_ node: String) -> Bool { indices[node] != nil }

    // MARK: Time

    /// Call it before each input, because any input may be the first after a pause of the process.
    mutating func advance(to time: MonotonicTime) {
        now = max(now, time)
        if now > tickedAt + times.pause { awakeAt = now }
    }

    /// - Parameter isInView: whether some view names a node. The registry keeps every node that ever was, and their
    ///   addresses may belong to other programs by now. So a node gets heartbeats only while the map or a view names
    ///   it, or while it sends some itself.
    /// - Returns: the nodes that have fallen silent or have returned, and what to tell the operator.
    mutating func tick(_ roster: Roster, isInView: (String) -> Bool) -> (changed: [String], events: [ReplicationEvent])
    {
        tickedAt = now
        var (changed, events) = ([String](), [ReplicationEvent]())
        for index in links.indices {
            var link = links[index]
            defer { links[index] = link }
            let isCalling = link.requestReceivedAt > .zero && now < link.requestReceivedAt + 5 * times.lease
            let isCalled = roster.map == nil || roster.isInMap(link.node) || isCalling || isInView(link.node)
            if isCalled && !link.isCalled { link.knownSince = now }
            link.isCalled = isCalled
            guard isCalled else { continue }

            let isSilent = isSilent(link)
            if isSilent { link.troubledAt = now }
            if exchange(&link.wasSilent, with: isSilent) != isSilent { changed.append(link.node) }

            // Report later than the failover happens, so that a short stall is not logged.
            let hasEnded = roster.hasEnded(link.process)
            let wasExpected = link.contactAt > .zero || now > link.knownSince + 5 * times.lease
            let isLost = wasExpected && (hasEnded || now > max(link.heardAt, awakeAt) + 2 * times.lease)
            guard exchange(&link.isLost, with: isLost) != isLost else { continue }
            let silence = now.milliseconds(since: link.heardAt)
            events.append(
                isLost
                    ? .peerLost(node: link.node, silentMilliseconds: silence, hasEnded: hasEnded)
                    : .peerBack(node: link.node)
            )
        }
        return (changed, events)
    }

    // MARK: This node's heartbeats

    /// The heartbeats to send now. Each node has at most one under way.
    mutating func dueHeartbeats(_ roster: Roster, wall: WallTime) -> [(node: String, HeartbeatRequest)] {
        var due: [(node: String, HeartbeatRequest)] = []
        for index in links.indices {
            guard links[index].isCalled, let time = links[index].nextHeartbeatAt, now >= time else { continue }
            links[index].nextHeartbeatAt = nil
            let link = links[index]
            var request = HeartbeatRequest(
                node: roster.node,
                process: roster.process,
                incarnation: roster.incarnation,
                knownProcess: link.process,
                knownChange: link.knownChange,
                wallMilliseconds: wall.milliseconds
            )
            request.isUnanswered = now > max(link.heardAt, awakeAt) + times.lease && !disabled.contains(.deafness)
            due.append((link.node, request))
        }
        return due
    }

    /// - Returns: the node's process, as far as it is known; 0 = it is not.
    mutating func heartbeatFailed(_ node: String, sentAt: MonotonicTime, isRefused: Bool) -> UInt64 {
        let index = add(node)
        let isOutage = sentAt > awakeAt && links[index].contactAt > .zero
        links[index].quality.noteFailedHeartbeat(isRefused: isRefused, isOutage: isOutage, now: now)
        if sentAt >= awakeAt { links[index].troubledAt = now }
        // After a timeout the next one goes at once: the node may have stood still for a moment.
        links[index].nextHeartbeatAt = sentAt + times.heartbeat / 2
        return links[index].process
    }

    mutating func heartbeatAnswered(_ node: String, sentAt: MonotonicTime, _ answer: HeartbeatResponse, wall: WallTime)
        -> News
    {
        let index = add(node)
        // TCP turns lost packets into late answers.
        let isSlow = sentAt > awakeAt && now >= sentAt + times.heartbeat
        links[index].quality.noteAnswer(isSlow: isSlow, now: now)
        var news = News(isNewProcess: note(answer.process, at: index))
        var link = links[index]
        defer { links[index] = link }
        if isSlow { link.troubledAt = max(sentAt, link.troubledAt ?? .zero) }
        news.isFirstContact = link.contactAt == .zero
        news.isReturn = sentAt > link.contactAt + times.silence
        link.contactAt = max(link.contactAt, sentAt)
        (link.knownChange, link.troubled) = (answer.change, answer.troubled)

        let hasLearned = news.isNewProcess || !answer.views.isEmpty
        link.nextHeartbeatAt =
            answer.isGranted ? sentAt + times.heartbeat : hasLearned ? now : now + times.heartbeat / 4

        let condition = Condition(
            hasRoom: answer.hasRoom,
            isLeaving: answer.isLeaving,
            isDiskBehind: answer.unflushedMilliseconds > times.diskLag
        )
        news.hasNewCondition = exchange(&link.condition, with: condition) != condition

        let middle = wall.earlier(by: now.milliseconds(since: sentAt) / 2)
        let ahead = Int64(clamping: answer.wallMilliseconds) &- Int64(clamping: middle.milliseconds)
        let wasRight = exchange(&link.clockAhead, with: ahead).magnitude <= Self.clockTolerance
        if wasRight, ahead.magnitude > Self.clockTolerance { news.wrongClock = ahead }
        return news
    }

    // MARK: The heartbeats of others

    /// - Returns: whether it comes from a new process.
    mutating func heartbeatReceived(_ request: HeartbeatRequest) -> Bool {
        let index = add(request.node)
        (links[index].requestReceivedAt, links[index].requestingProcess) = (now, request.process)
        if !request.isUnanswered { links[index].hearsAt = now }
        return note(request.process, at: index)
    }

    /// This node's row of the matrix: the nodes that have lately failed to answer it, the latest first. Of those that
    /// fail right now, the one that has been silent for longest comes first.
    func troubledNodes(_ roster: Roster) -> [String] {
        links.filter { isTroubled($0) && roster.isInMap($0.node) }
            .sorted { ($0.troubledAt ?? .zero, $1.contactAt) > ($1.troubledAt ?? .zero, $0.contactAt) }.map(\.node)
    }

    /// - Returns: whether the process is new.
    private mutating func note(_ process: UInt64, at index: Int) -> Bool {
        guard process != links[index].process else { return false }
        (links[index].process, links[index].knownChange, links[index].stuckUntil) = (process, 0, .zero)
        links[index].quality.forgetFaults()
        return true
    }

    // MARK: Stores

    /// - Returns: whether that counts. It does not if the time ran out while this process was paused.
    mutating func storeTimedOut(_ node: String) -> Bool {
        guard now >= awakeAt + times.silence else { return false }
        let index = add(node)
        if now >= links[index].stuckUntil { links[index].stuckSince = now.earlier(by: times.silence) }
        (links[index].stuckUntil, links[index].storesAgain) = (now + 2 * times.lease, false)
        links[index].quality.noteOutage(now: now)
        return true
    }

    /// One late Store drops nobody. A second one soon after does.
    /// - Returns: whether the node's silence is over.
    mutating func storeSucceeded(_ node: String) -> Bool {
        let index = add(node)
        links[index].storesAgain = true
        guard now < links[index].stuckUntil, now >= links[index].pardonAt else { return false }
        (links[index].stuckUntil, links[index].pardonAt) = (.zero, now + times.isolation)
        return true
    }

    /// It counts as silent because it has not taken this node's Stores, whatever its heartbeats do.
    func failsStores(_ node: String) -> Bool { now < self[node]?.stuckUntil ?? .zero }

    // MARK: Silence

    /// It has answered lately. A node that has only just become known is neither in contact nor silent.
    func isInContact(_ node: String) -> Bool {
        guard let link = self[node] else { return false }
        return link.contactAt > .zero && now <= link.contactAt + times.silence && !failsStores(node)
            && !isMute(link)
    }

    func isSilent(_ node: String) -> Bool { self[node].map(isSilent) ?? true }

    private func isSilent(_ link: Link) -> Bool {
        now > max(link.heardAt, awakeAt) + times.silence || now < link.stuckUntil || isMute(link)
    }

    /// It has lately answered this node late, or not at all.
    private func isTroubled(_ link: Link) -> Bool { link.troubledAt.map { now < $0 + times.isolation } ?? false }

    /// Its requests do not arrive, or their answers do not. So it can neither get a grant nor send writes.
    private func isMute(_ link: Link) -> Bool { now > max(link.hearsAt, link.knownSince, awakeAt) + times.muteness }

    // MARK: Blame

    /// A process that has just started may join, and become a member, before it has answered this node.
    /// - Parameter learnedAt: when this node learned the view that names the replica.
    func mayBeNew(_ replica: ShardView.Replica, learnedAt: MonotonicTime) -> Bool {
        now < min(learnedAt, self[replica.node]?.requestReceivedAt ?? .zero) + times.silence
    }

    /// Whether a silent member is to blame for its silence, and not this node.
    func blames(_ member: ShardView.Replica, learnedAt: MonotonicTime, _ roster: Roster) -> Bool {
        guard let link = self[member.node] else { return true }
        // The nodes of the map that have answered, and are not known to have ended.
        let others = links.filter { roster.isInMap($0.node) && $0.contactAt > .zero && !roster.hasEnded($0.process) }
        return !mayBeNew(member, learnedAt: learnedAt)
            && !defers(to: link, process: member.process, learnedAt: learnedAt, among: others, as: roster.node)
            && !isDisputed(link, by: others.filter { $0.node != member.node }, as: roster.node)
    }

    /// A node that is cut off from most others is probably the faulty one, so it lets them act first.
    private func defers(to link: Link, process: UInt64, learnedAt: MonotonicTime, among others: [Link], as node: String)
        -> Bool
    {
        // One node that answers heartbeats and nothing else is no sign of that, and would never act.
        let stuck = others.count { isSilent($0) && now <= min($0.contactAt, $0.requestReceivedAt) + times.silence }
        guard 2 * (others.count { isSilent($0) } - (stuck == 1 ? 1 : 0)) > others.count else { return false }
        // The member lives, and this node cannot reach it. The member will drop this node.
        let isAsking = link.requestingProcess == process && now < link.requestReceivedAt + times.lease
        if isAsking && link.requestReceivedAt > link.contactAt + times.silence {
            if others.count(where: { now < $0.requestReceivedAt + times.lease }) > 1 { return true }
            // If the member gets no answers either, it waits too. Then the first name acts first.
            let wait = node < link.node ? times.isolation : 2 * times.isolation
            return now < max(link.hearsAt, learnedAt, awakeAt) + wait
        }
        return others.count > 1
            && now < max(learnedAt, min(link.contactAt, link.requestReceivedAt), awakeAt) + times.isolation
    }

    /// No third node blames the member, so the fault may be this node's.
    private func isDisputed(_ link: Link, by thirds: [Link], as node: String) -> Bool {
        guard !thirds.isEmpty, !disabled.contains(.dispute) else { return false }
        let heard = thirds.filter { now < $0.contactAt + times.isolation }
        // Of the two, a third node blames the one that failed it last. Only a fresh answer tells which one that is.
        let isBlamed = heard.contains { third in
            third.troubled.first { $0 == link.node || $0 == node } == link.node
                && now <= third.contactAt + times.silence
        }
        if isBlamed { return false }
        // They hear the member better than this node. So the member stays, and drops this node if it has to.
        let named = heard.flatMap(\.troubled)
        if named.contains(node) && !named.contains(link.node) { return true }
        let isStuck = failsStores(link.node)
        let since = max(awakeAt, min(link.contactAt, link.hearsAt, isStuck ? link.stuckSince : .max))
        let showsLife = now < link.requestReceivedAt + times.lease && (!isStuck || link.storesAgain)
        // A late Store counts as trouble, even if it was forgiven before a tick saw it.
        let hasOtherTrouble = heard.contains { isTroubled($0) || now < $0.pardonAt }
        // A member counts as stuck for less than the longer wait. Without a third node, nobody else would drop it.
        let isSure = (!heard.isEmpty || isStuck) && !hasOtherTrouble && !showsLife
        return now < since + (isSure ? times.muteness : times.isolation)
    }

    // MARK: Observations

    func condition(of node: String) -> Condition { indices[node].map { links[$0].condition } ?? Condition() }

    /// The nodes that get heartbeats.
    var calledNodes: [String] { links.filter(\.isCalled).map(\.node) }

    /// It has been silent for two leases, or has ended.
    func isLost(_ node: String) -> Bool { self[node]?.isLost ?? true }

    /// It has just started: its heartbeats arrive, and this node's next attempt to connect will reach it.
    func isStarting(_ node: String) -> Bool {
        self[node].map { $0.contactAt == .zero && $0.requestReceivedAt > .zero && !$0.isLost } ?? false
    }

    /// How far its wall clock is ahead of this node's, in milliseconds; nil = it has never answered.
    func clockAhead(of node: String) -> Int64? { self[node].flatMap { $0.contactAt > .zero ? $0.clockAhead : nil } }

    func statuses(_ roster: Roster, of isChosen: (String) -> Bool) -> [PeerStatus] {
        links.filter { isChosen($0.node) }.map { link in
            let hasEnded = roster.registrations[link.node].map { roster.hasEnded($0.node.process) } ?? false
            let isRecent = { (time: MonotonicTime) in time > .zero && now <= time + times.silence }
            return PeerStatus(
                node: link.node,
                isReached: !hasEnded && !link.quality.isFailing && isRecent(link.contactAt),
                isHeard: !hasEnded && isRecent(link.requestReceivedAt),
                isLost: link.isLost,
                isUnstable: link.quality.isUnstable(now: now),
                hasEnded: hasEnded || link.quality.isRefused
            )
        }
    }
}
