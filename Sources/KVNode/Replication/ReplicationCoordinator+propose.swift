import KVCore
import KVRegistry
import KVSharding

/// Writes the next views to the registry, by compare-and-set (R2).
extension ReplicationCoordinator {
    /// All changes of views go out in one write; the next ones wait for its end.
    mutating func propose() {
        guard !isProposing, !changing.isEmpty else { return }
        guard now >= proposeAt else {
            waiting.formUnion(changing)
            return
        }
        for shard in changing.sorted() {
            let replica = replicas[shard - 1]
            guard case .change(let next) = decide(replica) else {
                // Time has passed since it was marked.
                waiting.insert(shard)
                continue
            }
            check(next, follows: replica)
            let write = RegistryChange(key: "shard/\(shard)", expected: replica.revision, value: next.json)
            proposed.append((shard, next, write))
            change(shard) { $0.isProposed = true }
            // R8: a replica that is about to be dropped gets no grant any more, even if the answer is lost.
            if !ablations.contains(.regrant) {
                let dropped = replica.view?.replicas.filter { !next.replicas.contains($0) }.map(\.node) ?? []
                setDropping(shard, replica.dropping.union(dropped))
            }
            publish(shard)
        }
        changing = []
        guard !proposed.isEmpty else { return }
        isProposing = true
        actions.append(.replace(proposed.map(\.change)))
    }

    /// What holds for every view that this node proposes.
    private func check(_ next: ShardView, follows replica: Replica) {
        precondition(next.number > replica.view?.number ?? 0, "R2: views follow each other")
        precondition(Set(next.replicas.map(\.node)).count == next.replicas.count, "a node has one replica of a shard")
        guard let view = replica.view, !view.members.isEmpty, !next.members.isEmpty else { return }
        if next.memorySince != view.memorySince {
            return precondition(isLost(view, replica), "R10: a shard begins anew only if no member has its memory")
        }
        for member in next.members where !view.members.contains(member) {
            precondition(member.node == node && replica.isComplete, "R9: a complete replica makes itself a member")
        }
        for member in view.members where member.node != node && !next.members.contains(member) {
            let mayRead =
                !ended.contains(member.process) && now < peers[peerIndex[member.node]!].grantedUntil(member.process)
            precondition(!mayRead || ablations.contains(.wait), "R8: a member that has a grant is not dropped")
        }
    }

    mutating func replaced(_ result: Result<[RegistryOutcome], RegistryError>) {
        let sent = proposed
        proposed = []
        isProposing = false
        for (shard, _, _) in sent {
            change(shard) { $0.isProposed = false }
            mark(shard)
        }
        switch result {
        case .success(let outcomes):
            if hasRegistryFailed { actions.append(.report(.registryBack)) }
            hasRegistryFailed = false
            for ((shard, view, write), outcome) in zip(sent, outcomes) {
                switch outcome {
                case .written(let revision):
                    learn(shard, view, from: RegistryEntry(key: write.key, value: write.value, revision: revision))
                case .conflict(let entry):
                    setDropping(shard, [])
                    if let entry { take(entry) }
                }
            }
        case .failure(let error):
            proposeAt = now + Self.retryMilliseconds
            if !hasRegistryFailed { actions.append(.report(.registryFailed(error.message))) }
            hasRegistryFailed = true
            for (shard, _, _) in sent {
                if error.isInDoubt { change(shard) { $0.isInDoubt = true } }
                // An earlier proposal may have been written, though this one was not.
                if !replicas[shard - 1].isInDoubt { setDropping(shard, []) }
            }
            actions.append(.readRegistry)
        }
    }

    mutating func setDropping(_ shard: Int, _ names: Set<String>) {
        for name in replicas[shard - 1].dropping.subtracting(names) where name != node {
            peers[peer(name)].dropCount -= 1
            precondition(peers[peer(name)].dropCount >= 0, "each shard counts once")
        }
        for name in names.subtracting(replicas[shard - 1].dropping) where name != node {
            peers[peer(name)].dropCount += 1
        }
        if names.contains(node) || replicas[shard - 1].dropping.contains(node) { staleLeases.insert(shard) }
        change(shard) { $0.dropping = names }
    }
}
