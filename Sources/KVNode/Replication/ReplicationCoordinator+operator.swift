import KVCore
import KVSharding
import KVWire

/// The operator's status and commands.
extension ReplicationCoordinator {
    func state(of replica: Replica) -> ShardState {
        let isWanted = map?.members(of: replica.shard).contains(node) == true
        guard replica.joined > 0, let view = replica.view else { return isWanted ? .waiting : .absent }
        if view.member(node) == nil { return .joining }
        if !view.recovering.isEmpty {
            let waits = isLost(view, replica) || !unmerged(view, replica).allSatisfy { isInContact($0.node) }
            return waits ? .waiting : .joining
        }
        return isWanted && !isLeaving ? .serving : .leaving
    }

    /// The nodes for whose records, or answers, a shard waits here.
    func awaited(_ replica: Replica) -> [String] {
        guard let view = replica.view, [.waiting, .joining].contains(state(of: replica)) else { return [] }
        if isLost(view, replica) { return awaitedCopies(of: view, replica) }
        return (view.members + unmerged(view, replica)).map(\.node).filter { $0 != node && !isInContact($0) }
    }

    // MARK: A copy that will not come back

    mutating func recover(_ request: RecoverRequest) {
        let answer = judge(request)
        actions.append(.answerRecover(answer))
        guard request.isConfirmed, answer.applies else { return }
        replicas[request.shard - 1] = granting(request, replicas[request.shard - 1])
        mark(request.shard)
    }

    /// The replica after an operator's word. A request that names no node gives up the missing disks.
    private func granting(_ request: RecoverRequest, _ replica: Replica) -> Replica {
        var next = replica
        if request.node.isEmpty { next.hasGivenUpDisks = true } else { next.givenUp.insert(request.node) }
        return next
    }

    /// Cancels an operator's `recover` for a node that has come back.
    mutating func forgetGivenUp(_ name: String) {
        for index in replicas.indices {
            replicas[index].givenUp.remove(name)
            replicas[index].hasGivenUpDisks = false
        }
    }

    private func judge(_ request: RecoverRequest) -> RecoverResponse {
        func no(_ text: String) -> RecoverResponse { RecoverResponse(text: text, applies: false) }
        guard replicas.indices.contains(request.shard - 1) else {
            return no("there is no shard \(request.shard): the cluster has \(replicas.count)")
        }
        let replica = replicas[request.shard - 1]
        if request.node.isEmpty {
            guard let view = replica.view, !awaitedMissingDisks(of: view, replica).isEmpty else {
                return no("shard \(request.shard) waits for no missing disk; nothing to do")
            }
            return RecoverResponse(text: consequence(view, granting(request, replica)), applies: true)
        }
        guard let view = replica.view, view.member(request.node) != nil || awaited(replica).contains(request.node)
        else {
            return no("shard \(request.shard) does not wait for \(request.node); nothing to do")
        }
        if isInContact(request.node) || request.node == node {
            return no("\(request.node) is there and answers; nothing to do")
        }
        if let registration = registrations[request.node], now < registration.learnedAt + times.silence {
            return no("\(request.node) or \(node) has just started: see shardkv status in a second")
        }
        guard map?.members(of: request.shard).contains(node) == true || replica.joined > 0 else {
            return no("no other node is to have shard \(request.shard): give it one in the shard map first")
        }
        let without = granting(request, replica)
        let serving = view.members.filter { !hasLostMemory($0, without) && ($0.node == node || isInContact($0.node)) }
        guard serving.isEmpty || isLost(view, without) else {
            return no("shard \(request.shard) goes on with \(serving.map(\.node).listed); nothing to do")
        }
        return RecoverResponse(text: consequence(view, without), applies: true)
    }

    /// What `decide` will do with the shard, in words.
    private func consequence(_ view: ShardView, _ replica: Replica) -> String {
        let shard = "shard \(replica.shard)"
        let others = view.members.filter { !hasLostMemory($0, replica) }.map(\.node)
        let awaited = isLost(view, replica) ? awaitedCopies(of: view, replica) : others
        if !awaited.isEmpty { return "\(shard) then waits for \(awaited.listed): what is not there is lost" }
        let missing = awaitedMissingDisks(of: view, replica)
        if !missing.isEmpty { return "\(shard) then waits for the missing disk of \(missing.listed)" }
        let complete = completeDisks(of: view, replica).map(\.node)
        if !complete.isEmpty {
            return "\(shard) goes on with the disk of \(complete.listed), which was a member to the end: it has all "
                + "durable writes, and may lack the other ones of the last second"
        }
        let older = olderCopies(of: view, replica)
        if older.isEmpty {
            return "no other node has a copy of \(shard): it begins EMPTY, and all of its records are lost"
        }
        let start = "no other node has all records of \(shard): it goes on with OLDER ones"
        guard let newest = newestCopy(among: older, of: view) else {
            return "\(start), from incomplete copies of unknown age on \(older.map(\.node).listed), or EMPTY if there "
                + "are none; what they lack is lost"
        }
        let age = Self.age(seconds: wall.milliseconds(since: WallTime(milliseconds: newest.wallMilliseconds)) / 1000)
        let rest = older.map(\.node).filter { $0 != newest.replica.node }
        return "\(start), from the copy of \(newest.replica.node), which was complete until \(age) ago"
            + (rest.isEmpty ? "" : ", and what is newer on \(rest.listed)") + "; what was written later is lost"
    }

    private static func age(seconds: UInt64) -> String {
        switch seconds {
        case ..<120: "\(seconds) s"
        case ..<7200: "\(seconds / 60) minutes"
        case ..<172_800: "\(seconds / 3600) hours"
        default: "\(seconds / 86_400) days"
        }
    }
}
