import KVCore
import KVRegistry
import KVSharding
import KVWire

/// Heartbeats carry grants (R7) and views, and show which nodes are silent (R8).
extension ReplicationCoordinator {
    mutating func look(at index: Int) {
        let isSilent = isSilent(index)
        if isSilent { peers[index].troubledAt = now }
        if isSilent != peers[index].isSilent {
            peers[index].isSilent = isSilent
            markShards(of: peers[index].name)
        }
        let hasEnded = ended.contains(peers[index].process)
        let wasExpected = peers[index].contactAt > .zero || now > peers[index].knownSince + 5 * times.lease
        // Report later than the failover happens, so that a short stall is not logged.
        let heardAt = max(peers[index].contactAt, peers[index].knownSince, awakeAt)
        let isLost = wasExpected && (hasEnded || now > heardAt + 2 * times.lease)
        guard isLost != peers[index].isReported else { return }
        peers[index].isReported = isLost
        let silence = now.milliseconds(since: peers[index].heardAt)
        let name = peers[index].name
        actions.append(
            .report(
                isLost ? .peerLost(node: name, silentMilliseconds: silence, hasEnded: hasEnded) : .peerBack(node: name)
            )
        )
    }

    /// Asks the system whether silent processes have ended. No node has to wait for a process that has ended.
    mutating func findEnded(in shards: [Int]) {
        guard now >= findEndedAt else { return }
        var processes: Set<UInt64> = []
        for shard in shards {
            guard let view = replicas[shard - 1].view else { continue }
            for replica in view.replicas + view.recovering + view.former.map(\.replica) {
                if replica.process != process && !ended.contains(replica.process) { processes.insert(replica.process) }
            }
        }
        guard !processes.isEmpty else { return }
        findEndedAt = now + Self.retryMilliseconds / 2
        actions.append(.findEnded(processes.sorted()))
    }

    mutating func heartbeatEnded(_ name: String, sentAt: MonotonicTime, _ result: Result<HeartbeatResponse, RPCError>) {
        let index = peer(name)
        peers[index].isAsked = false
        switch result {
        case .failure(let error):
            noteLink(index, sentAt: sentAt, failure: error)
            if sentAt >= awakeAt { peers[index].troubledAt = now }
            // After a timeout it asks again at once: the node may have stood still for a moment.
            peers[index].askAt = sentAt + times.heartbeat / 2
            // The connection broke: perhaps the process has ended, which the system knows at once.
            if error.code == .unavailable, peers[index].process > 0, !ended.contains(peers[index].process) {
                actions.append(.findEnded([peers[index].process]))
            }
        case .success(let response):
            noteLink(index, sentAt: sentAt, failure: nil)
            // R8: TCP turns lost packets into late answers.
            if sentAt > awakeAt, now >= sentAt + times.heartbeat {
                peers[index].troubledAt = max(sentAt, peers[index].troubledAt ?? .zero)
            }
            let isNew = peers[index].process != response.process
            heard(of: index, process: response.process)
            if peers[index].contactAt == .zero { markAll() }
            if sentAt > peers[index].contactAt + times.silence { forgetGivenUp(name) }
            peers[index].contactAt = max(peers[index].contactAt, sentAt)
            for entry in response.views where incarnation > 0 {
                take(RegistryEntry(key: entry.key, value: entry.value, revision: entry.revision))
            }
            peers[index].knownChange = response.change
            peers[index].isLeaving = response.isLeaving
            peers[index].troubled = response.troubled
            if response.isGranted {
                // R7: a grant counts from the time at which the heartbeat was sent.
                let start = ablations.contains(.sentAt) ? now : sentAt
                peers[index].grantUntil = start + times.held
                peers[index].grantingProcess = response.process
                hasNewGrants = true
                peers[index].askAt = sentAt + times.heartbeat
            } else {
                peers[index].askAt = isNew || !response.views.isEmpty ? now : now + times.heartbeat / 4
            }
            if peers[index].hasRoom != response.hasRoom {
                peers[index].hasRoom = response.hasRoom
                markShards(of: name)
            }
            peers[index].flushedAt = sentAt.earlier(by: response.unflushedMilliseconds)
            let isDiskBehind = response.unflushedMilliseconds > times.diskLag
            if peers[index].isDiskBehind != isDiskBehind {
                peers[index].isDiskBehind = isDiskBehind
                markShards(of: name)
            }
            noteClock(of: index, WallTime(milliseconds: response.wallMilliseconds), sentAt: sentAt)
            askForGrants()
        }
    }

    /// The longest lag of the disks of the other members of this node's shards, in milliseconds. A lag below a few
    /// heartbeats counts as 0.
    var longestUnflushed: UInt64 {
        var longest = 5 * times.lease
        for peer in peers where hasDisk(peer.name) {
            let unflushed = now.milliseconds(since: peer.flushedAt ?? peer.knownSince)
            let isMember = { (replica: Replica) in replica.joined > 0 && replica.view?.member(peer.name) != nil }
            if unflushed > longest, replicas.contains(where: isMember) { longest = unflushed }
        }
        return longest > 5 * times.lease ? longest : 0
    }

    private mutating func noteClock(of index: Int, _ other: WallTime, sentAt: MonotonicTime) {
        let middle = wall.earlier(by: now.milliseconds(since: sentAt) / 2)
        let ahead = Int64(clamping: other.milliseconds) &- Int64(clamping: middle.milliseconds)
        let wasOff = peers[index].clockAhead.magnitude > UInt64(Self.clockMilliseconds)
        peers[index].clockAhead = ahead
        if !wasOff, ahead.magnitude > UInt64(Self.clockMilliseconds) {
            actions.append(.report(.clockDiffers(node: peers[index].name, milliseconds: ahead)))
        }
    }

    mutating func askForGrants() {
        guard incarnation > 0 else { return }
        for index in peers.indices where peers[index].isCalled && !peers[index].isAsked && now >= peers[index].askAt {
            peers[index].isAsked = true
            var request = HeartbeatRequest(
                node: node,
                process: process,
                incarnation: incarnation,
                knownProcess: peers[index].process,
                knownChange: peers[index].knownChange,
                wallMilliseconds: wall.milliseconds
            )
            request.isUnanswered =
                now > max(peers[index].heardAt, awakeAt) + times.lease && !ablations.contains(.deafness)
            actions.append(.askForGrant(node: peers[index].name, request))
        }
    }

    mutating func heartbeat(_ request: HeartbeatRequest) {
        var response = HeartbeatResponse(
            process: process,
            incarnation: incarnation,
            isGranted: false,
            views: [],
            change: changeCount,
            wallMilliseconds: wall.milliseconds,
            hasRoom: true
        )
        response.isLeaving = isLeaving
        defer { actions.append(.answerHeartbeat(response)) }
        // Keep no state for unknown nodes.
        guard incarnation > 0, peerIndex[request.node] != nil else { return }
        let index = peer(request.node)
        heard(of: index, process: request.process)
        (peers[index].askedAt, peers[index].askingProcess) = (now, request.process)
        if !request.isUnanswered { peers[index].hearsAt = now }
        let troubled = peers.filter { isTroubled($0) && map?.nodes[$0.name] != nil }
        // Of those that fail right now, the one that has been silent for longest comes first.
        response.troubled =
            troubled.sorted { ($0.troubledAt ?? .zero, $1.contactAt) > ($1.troubledAt ?? .zero, $0.contactAt) }
            .map(\.name)
        let known = request.knownProcess == process ? request.knownChange : 0
        let isBehind = request.knownProcess != process || known < changeCount
        if isBehind { response.views = replicas.compactMap { $0.change > known ? $0.viewEntry : nil } }
        // R7: no grant for a replica that may not know who the others are.
        let isRefused = isBehind || peers[index].dropCount > 0 || isSilent(index)
        // R8: the earlier process of a node is about to be dropped.
        if isRefused || request.incarnation < registrations[request.node]?.incarnation ?? 0 { return }
        response.isGranted = true
        peers[index].grant(request.process, until: now + times.lease, now: now)
    }

    private mutating func heard(of index: Int, process: UInt64) {
        guard process != peers[index].process else { return }
        peers[index].process = process
        peers[index].knownChange = 0
        peers[index].link.forgetFaults()
        peers[index].stuckUntil = .zero
        markShards(of: peers[index].name)
    }

    mutating func unanswered(_ name: String) {
        // R8: the request's time ran out while this process stood still.
        guard now >= awakeAt + times.silence else { return }
        let index = peer(name)
        if now >= peers[index].stuckUntil { peers[index].stuckSince = now.earlier(by: times.silence) }
        peers[index].stuckUntil = now + 2 * times.lease
        peers[index].storesAgain = false
        peers[index].link.noteOutage(now: now)
        markShards(of: name)
    }

    /// R8: one late Store drops nobody. A second one soon after does.
    mutating func answered(_ name: String) {
        let index = peer(name)
        peers[index].storesAgain = true
        guard now < peers[index].stuckUntil, now >= peers[index].pardonAt else { return }
        (peers[index].stuckUntil, peers[index].pardonAt) = (.zero, now + times.isolation)
        markShards(of: name)
    }

    mutating func peer(_ name: String) -> Int {
        if let index = peerIndex[name] { return index }
        peers.append(Peer(name: name, now: now))
        peerIndex[name] = peers.count - 1
        return peers.count - 1
    }
}
