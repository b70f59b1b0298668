import KVCore
import KVRegistry
import KVSharding
import KVWire

/// Takes in what the registry says: the map, registrations and views.
extension ReplicationCoordinator {
    mutating func take(_ entry: RegistryEntry) {
        registryRevision = max(registryRevision, entry.revision)
        let parts = entry.key.split(separator: "/", maxSplits: 1)
        switch parts.first {
        case "shard" where parts.count == 2:
            guard let shard = Int(parts[1]), replicas.indices.contains(shard - 1),
                entry.revision > replicas[shard - 1].revision, let view = ShardView(json: entry.value)
            else { return }
            learn(shard, view, from: entry)
        case "node" where parts.count == 2:
            guard entry.revision > registrations[String(parts[1])]?.incarnation ?? 0,
                let registration = NodeRegistration(json: entry.value)
            else { return }
            take(registration, of: String(parts[1]), incarnation: entry.revision)
        case "map":
            guard entry.revision > epoch, let next = try? ShardMap(json: entry.value),
                next.numShards == replicas.count
            else { return }
            map = next
            exposures = next.exposures
            epoch = entry.revision
            for name in next.nodeNames where name != node { _ = peer(name) }
            markAll()
        case Substring(ClusterPolicy.key): takePolicy(entry)
        default: break
        }
    }

    private mutating func take(_ registration: NodeRegistration, of name: String, incarnation number: UInt64) {
        registrations[name] = Registration(node: registration, incarnation: number, learnedAt: now)
        forgetGivenUp(name)
        if name == node {
            if registration.process == process { incarnation = number } else if incarnation > 0 { isReplaced = true }
            hasNewGrants = true
            markAll()
        } else {
            _ = peer(name)
            markShards(of: name)
        }
    }

    /// A newer view of a shard: this node's replica becomes what the view says.
    mutating func learn(_ shard: Int, _ view: ShardView, from entry: RegistryEntry) {
        registryRevision = max(registryRevision, entry.revision)
        let viewEntry = HeartbeatResponse.ViewEntry(key: entry.key, value: entry.value, revision: entry.revision)
        let old = replicas[shard - 1].view
        guard view.number > old?.number ?? 0 else {
            if view == old, entry.revision > replicas[shard - 1].revision { replicas[shard - 1].viewEntry = viewEntry }
            return
        }
        setDropping(shard, [])
        changeCount += 1
        for replica in view.replicas + view.recovering + view.former.map(\.replica) where replica.node != node {
            _ = peer(replica.node)
        }
        let mine = view.replica(node).flatMap { $0.incarnation == incarnation && incarnation > 0 ? $0 : nil }
        let joined = mine?.joined ?? 0
        if joined != replicas[shard - 1].joined { replace(shard, joined: joined, view) }
        let wasPrimary = isPrimary(replicas[shard - 1])
        change(shard) { [changeCount, now, node] replica in
            replica.view = view
            replica.viewEntry = viewEntry
            replica.change = changeCount
            replica.learnedAt = now
            replica.isInDoubt = false
            replica.mayHandOver = false
            (replica.givenUp, replica.hasGivenUpDisks, replica.recoverableAt) = ([], false, nil)
            if joined > 0, view.member(node) != nil, replica.memberSince == .zero {
                replica.isComplete = true
                replica.memberSince = now
            }
        }
        let isNowPrimary = isPrimary(replicas[shard - 1])
        change(shard) { [ablations] replica in
            // S7: a new primary orders nothing before it has the tails of the others.
            if isNowPrimary && !wasPrimary {
                replica.isReady = view.began == view.number && view.recovering.isEmpty || ablations.contains(.gather)
                replica.primarySince = view.number
                replica.gathered = []
                replica.gathering = []
                replica.gatherAt = .zero
            }
            replica.owesHandover = wasPrimary && !isNowPrimary && joined > 0
        }
        report(shard, view, after: old, joined: joined)
        mark(shard)
    }

    /// This node's replica ends, and another one begins, or none (R10).
    private mutating func replace(_ shard: Int, joined: UInt64, _ view: ShardView) {
        let old = replicas[shard - 1]
        var copy = old.copy
        if old.joined > 0 {
            actions.append(.drop(shard))
            published[shard - 1] = nil
            let streamStart = old.view?.streamStart ?? 0
            copy = copy ?? CopyOrigin(streamStart: streamStart, isInTheWay: old.givesUp, isAhead: old.isAhead)
            if ablations.contains(.keepCopy) {
                actions.append(.eraseCopy(shard))
                copy = nil
            }
        }
        if joined > 0 {
            // A joining replica corrects its copy (R9). A member begins only with one that the view merges (R10).
            let isMerged = view.recovering.contains { $0.node == node }
            let usesCopy = (view.joiner(node) != nil || isMerged) && copy?.isBeingSetAside == false
            actions.append(.host(shard, usesCopy: usesCopy))
            if usesCopy { copy = nil }
        }
        if old.isCopying { copyCount -= 1 }
        // A replica that failed pauses before it joins again. One that the map has moved does not.
        let hasFailed = joined == 0 && old.joined > 0 && map?.members(of: shard).contains(node) == true
        change(shard) { [times, now, copy] replica in
            var next = Replica(shard: shard)
            next.view = old.view
            next.copy = copy
            next.joined = joined
            // Where the shard began empty there is nothing to copy.
            next.isComplete = joined > 0 && view.began == joined
            if hasFailed {
                let wasLong = old.memberSince > .zero && now > old.memberSince + times.rejoin.upperBound
                let longest = old.givesUp ? times.longestRejoin : times.rejoin.upperBound
                next.joinPause =
                    wasLong ? 0 : min(longest, max(times.rejoin.lowerBound, 2 * old.joinPause))
                next.joinAt = wasLong ? .zero : now + next.joinPause
            } else {
                next.joinPause = old.joinPause
            }
            replica = next
        }
    }

    private mutating func report(_ shard: Int, _ view: ShardView, after old: ShardView?, joined: UInt64) {
        let isMember = joined > 0 && view.member(node) != nil
        let wasReplica = old?.replica(node)?.incarnation == incarnation
        if isMember, view.began == view.number, let loss = view.loss {
            lossCount += 1
            lost[RecordLoss(nodes: loss.nodes, disks: loss.disks), default: []].append(shard)
        } else if isMember && old?.member(node)?.joined != joined {
            actions.append(.report(.serving(shard: shard, view: view.number, members: view.members.map(\.node))))
        } else if joined == 0 && wasReplica {
            let isWanted = map?.members(of: shard).contains(node) == true && !isLeaving
            if isWanted {
                dropped.append(shard)
            } else {
                actions.append(.report(.left(shard: shard, view: view.number)))
            }
        }
    }

    /// One event for all shards of a step.
    mutating func reportTogether() {
        if !dropped.isEmpty { actions.append(.report(.wasDropped(shards: dropped.sorted()))) }
        for (loss, shards) in lost.sorted(by: { $0.value[0] < $1.value[0] }) {
            actions.append(.report(.lost(shards: shards.sorted(), loss)))
        }
        dropped = []
        lost = [:]
    }

    mutating func change(_ shard: Int, _ body: (inout Replica) -> Void) { body(&replicas[shard - 1]) }
}
