import KVCore
import KVSharding
import KVWire

/// Gets the records that a joining replica (R9) or a new primary (S7) lacks.
extension ReplicationCoordinator {
    mutating func copyIfNeeded(_ shard: Int) {
        let replica = replicas[shard - 1]
        guard replica.joined > 0, !replica.isComplete, !replica.isCopying, !replica.givesUp, let view = replica.view
        else { return }
        let sources = view.members.map(\.node).filter(isInContact)
        guard now >= replica.copyAt, copyCount < Self.copiesMax, !sources.isEmpty else {
            waiting.insert(shard)
            return
        }
        let source = sources[(shard + replica.copyAttempts) % sources.count]
        copyCount += 1
        change(shard) { $0.isCopying = true }
        actions.append(.copy(shard: shard, joined: replica.joined, source: source))
    }

    /// How many members a shard has, and whether the map wants more.
    func urgency(of shard: Int) -> (members: Int, lacksReplica: Bool) {
        let members = replicas[shard - 1].view?.members.count ?? 0
        return (members, members < map?.members(of: shard).count ?? 0)
    }

    mutating func copied(_ shard: Int, joined: UInt64, _ result: Result<Void, RPCError>) {
        guard replicas[shard - 1].joined == joined, replicas[shard - 1].isCopying else { return }
        copyCount -= 1
        change(shard) { [now] replica in
            replica.isCopying = false
            switch result {
            case .success: replica.isComplete = true
            case .failure(let error):
                replica.copyAttempts += 1
                // The source may not know the view yet.
                replica.copyAt =
                    now + (error.reason == .notReady ? Self.retryMilliseconds / 10 : Self.retryMilliseconds)
                // R13: without memory it lets the others go on.
                if error.reason == .memoryFull { replica.givesUp = true }
                if error == .copyIsAhead { (replica.givesUp, replica.isAhead) = (true, true) }
            }
        }
        let attempts = replicas[shard - 1].copyAttempts
        if case .failure(let error) = result, error.reason != .notReady || attempts > 8, attempts & (attempts - 1) == 0
        {
            let source = replicas[shard - 1].view?.primary?.node ?? ""
            actions.append(.report(.copyFailed(shard: shard, source: source, error)))
        }
        mark(shard)
    }

    // MARK: A new primary (S7)

    mutating func gatherIfNeeded(_ shard: Int) {
        let replica = replicas[shard - 1]
        guard isPrimary(replica), !replica.isReady, let view = replica.view else { return }
        let others = view.recovering.isEmpty ? view.replicas : view.recovering
        var missing = others.map(\.node).filter { $0 != node && !replica.gathered.contains($0) }
        if missing.isEmpty, !view.recovering.isEmpty, !replica.gathered.contains(node) {
            // R15: a kept copy that is not among the merged ones is worse than they are.
            if replica.copy?.isBeingSetAside == false { eraseCopy(shard) }
            missing = [node]
        }
        if missing.isEmpty {
            change(shard) { $0.isReady = true }
            return
        }
        guard now >= replica.gatherAt else {
            waiting.insert(shard)
            return
        }
        for name in missing where !replica.gathering.contains(name) {
            change(shard) { $0.gathering.insert(name) }
            actions.append(.gather(shard: shard, view: view.number, node: name, part(of: name, in: view)))
        }
    }

    private func part(of name: String, in view: ShardView) -> GatheredPart {
        if view.recovering.isEmpty { return .tail }
        if name == node { return .ownDisk }
        let hasNewest = newestCopy(among: view.recovering, of: view)?.replica.node == node
        return hasNewest && !ablations.contains(.newestCopy) ? .newerRecords : .copy
    }

    mutating func gathered(_ shard: Int, view: UInt64, from name: String, isDone: Bool) {
        guard view >= replicas[shard - 1].primarySince else { return }
        change(shard) { [now] replica in
            replica.gathering.remove(name)
            if isDone { replica.gathered.insert(name) } else { replica.gatherAt = now + Self.retryMilliseconds / 10 }
        }
        mark(shard)
    }

    /// - Parameter view: in which the next primary asked. This node may know only a later one.
    mutating func handedOver(_ shard: Int, view: UInt64) {
        guard replicas[shard - 1].owesHandover, view > replicas[shard - 1].primarySince else { return }
        change(shard) { $0.owesHandover = false }
        mark(shard)
    }

    func isPrimary(_ replica: Replica) -> Bool {
        replica.joined > 0 && replica.view?.primary?.node == node && replica.view?.primary?.joined == replica.joined
    }
}
