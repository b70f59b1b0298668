import KVMetadata
import KVShardMap
import KVWire

/// Combines the observations of all nodes. A node counts as down only if neither the caller nor any node reaches it.
///
/// The caller is the process that collected the statuses. A view is a shard's current list of replicas.
extension ClusterStatus {
    /// All problems of the cluster: causes first, then their consequences, then the notices.
    package var problems: [Problem] {
        let absent = absentNodes
        let doubtful = absent.filter { !hasEnded($0) }
        let answering = nodes.filter { !$0.isSilent }.map(\.name)
        // On the small side of a partition, the healthy nodes look absent.
        let isMinority = isComplete && !statuses.isEmpty && doubtful.count > answering.count
        let down = isMinority ? absent.filter(hasEnded) : absent

        var problems = isMinority ? [Problem.minority(answering, silent: doubtful)] : []
        let isPlanned = statuses.contains(where: \.isPlanned)
        problems += down.map {
            .nodeDown($0, shardCount: map.shards(of: $0).count, hasEnded: hasEnded($0), isPlanned: isPlanned)
        }
        let ended = endedUnaskedNodes
        problems += ended.map { Problem.nodeEnded($0) }
        problems += shardsOutOfReach(without: Set(down)) + linkProblems(without: Set(absent + ended))
        for node in nodes where node.isRefusal {
            if case .failure(let failure) = node.answer {
                problems.append(.callerRefused(by: node.name, failure.message))
            }
        }
        problems += statuses.flatMap(currentProblems).map { reassessed($0.onOneLine, absent: Set(absent)) }
        problems += shardsWithOneCopy + shardsWaitingForDisks + differenceProblems + tokenProblems
        problems += strandedKeys.map(Problem.strandedKeys)
        problems += shardsAheadOfTheClock + (faultTolerance?.warnings ?? [])
        problems += etcdMembers.filter { !$0.failure.isEmpty }.map {
            Problem.etcdMemberDown($0.name, address: $0.address, $0.failure).onOneLine
        }
        problems = problems.filter { !$0.isRedundant(among: problems) }
        return Advice(for: problems, ended: Set(absent.filter(hasEnded) + ended)).reconciled.merged
    }

    /// Why `shardkv recover` must not give up a node's copy of a shard, or nil if it may.
    package func objection(toRecovering shard: Int, without name: String) -> String? {
        if nodes.contains(where: { $0.name == name && $0.status != nil }) { return "\(name) is running and responding" }
        if let witness = witness(of: name) { return "\(name) is running: \(witness) hears from it" }
        let serving = nodes.filter { node in
            node.status?.shards.contains { $0.shard == shard && [.serving, .leaving].contains($0.state) } == true
        }
        return serving.isEmpty ? nil : "shard \(shard) is served by \(serving.map(\.name).listed)"
    }

    // MARK: Nodes

    private var absentNodes: [String] { nodes.filter { $0.isSilent && witness(of: $0.name) == nil }.map(\.name) }

    /// The nodes that were not asked for their status, but whose peers report that their processes have exited.
    private var endedUnaskedNodes: [String] {
        let asked = Set(nodes.map(\.name))
        let lost = Set(statuses.flatMap(\.peers).filter(\.isLost).map(\.node))
        return map.nodeNames.filter { name in
            lost.contains(name) && !asked.contains(name) && hasEnded(name) && witness(of: name) == nil
        }
    }

    /// Returns a node that exchanges heartbeats with the named one in at least one direction, which proves it alive.
    func witness(of name: String) -> String? {
        nodes.first { $0.status?.peers.contains { $0.node == name && ($0.isReached || $0.isHeard) } == true }?.name
    }

    /// Whether all peers have evidence that the node's process has exited. A timeout is no evidence.
    private func hasEnded(_ name: String) -> Bool {
        let observations = statuses.flatMap { $0.peers.filter { $0.node == name } }
        return !observations.isEmpty && observations.allSatisfy(\.hasEnded)
    }

    /// Names the nodes whose access list is not the most common one.
    private var tokenProblems: [Problem] {
        let settled = statuses.filter { $0.tokens?.isNew == false }
        var groups = Dictionary(grouping: settled) { $0.tokens?.fingerprint ?? "" }.mapValues { $0.map(\.node) }
        let open = groups.removeValue(forKey: "")
        let ranked = groups.values.sorted { ($1.count, $0[0]) < ($0.count, $1[0]) }
        guard let common = ranked.first else { return [] }
        var problems = ranked.dropFirst().map { Problem.tokensDiffer(at: $0, from: common) }
        if let open { problems.append(.tokensMissing(at: open, unlike: common)) }
        return problems
    }

    // MARK: Shards

    /// The problems that a node reports, without the failovers that have already happened. A node that is cut off goes
    /// on waiting for one, because it cannot learn that the others have dropped it.
    private func currentProblems(of status: GetStatusResponse) -> [Problem] {
        status.problems.map(Problem.init).compactMap { problem in
            guard problem.kind == .failoverOverdue else { return problem }
            let views = newestViews
            let shards = problem.shards.filter { views[$0]?.members.contains { $0.node == status.node } ?? true }
            return shards.isEmpty ? nil : .failoverOverdue(shards, from: problem.nodes)
        }
    }

    /// Escalates a node's report that shards are waiting, if no node serves them.
    private func reassessed(_ problem: Problem, absent: Set<String>) -> Problem {
        guard problem.kind == .shardsWait, isComplete, problem.nodes.count > 1 else { return problem }
        let awaited = Array(problem.nodes.dropFirst())
        guard awaited.allSatisfy({ absent.contains($0) || map.nodes[$0] == nil && witness(of: $0) == nil }) else {
            let served = statuses.flatMap(\.shards).filter { [.serving, .leaving].contains($0.state) }.map(\.shard)
            let isCertain = nodes.allSatisfy { $0.status != nil || absent.contains($0.name) }
            var problem = problem
            if isCertain, !Set(served).isSuperset(of: problem.shards) { problem.severity = .critical }
            return problem
        }
        let stopped = problem.shards.filter { objection(toRecovering: $0, without: awaited[0]) == nil }
        guard !stopped.isEmpty else { return problem }
        // Require all nodes without a status to have exited too. Any of them may serve the shards, in a view that the
        // responding nodes have not seen.
        let unknown = nodes.filter { $0.status == nil }.map(\.name)
        return .shardsAwaitAbsent(stopped, nodes: awaited, haveEnded: (awaited + unknown).allSatisfy(hasEnded))
    }

    /// Shards that cannot commit, because too many of their members' disks are behind. A single slow disk among three
    /// delays no write.
    private var shardsWaitingForDisks: [Problem] {
        var behind: [Int: Set<String>] = [:]
        for problem in statuses.flatMap(\.problems) where problem.kind == Problem.Kind.diskBehind.rawValue {
            for shard in problem.shards { behind[shard, default: []].formUnion(problem.nodes) }
        }
        guard !behind.isEmpty, settings?.durability == .durable else { return [] }
        let views = newestViews
        return map.shards.compactMap { shard in
            let members = views[shard]?.members.map(\.node) ?? []
            let late = members.filter(behind[shard, default: []].contains)
            let quorum = ShardView.flushQuorum(members: members.count, minMembers: map.minMembers(of: shard))
            if late.isEmpty || members.count - late.count >= quorum { return nil }
            return .writesWait([shard], forDisksOf: late.sorted(by: NaturalOrder.precedes))
        }
    }

    /// Shards all of whose nodes are down.
    private func shardsOutOfReach(without down: Set<String>) -> [Problem] {
        if down.isEmpty { return [] }
        let served = Set(statuses.flatMap(\.shards).filter { $0.state == .leaving }.map(\.shard))
        var shards: [[String]: [Int]] = [:]
        for shard in map.shards where !served.contains(shard) {
            let members = map.members(of: shard)
            if !members.isEmpty && members.allSatisfy(down.contains) {
                shards[members.sorted(by: NaturalOrder.precedes), default: []].append(shard)
            }
        }
        return shards.sorted { $0.value[0] < $1.value[0] }.map { members, numbers in
            .shardsOutOfReach(numbers, nodes: members, haveEnded: members.allSatisfy(hasEnded))
        }
    }

    /// Reports shards that will refuse writes with a `request_id` for unusually long. Such ids contain a timestamp, and
    /// a shard refuses those before a cutoff, so a cutoff far in the future indicates a wrong clock.
    private var shardsAheadOfTheClock: [Problem] {
        let ahead = statuses.flatMap { status in
            status.shards.filter {
                $0.members.first?.node == status.node
                    && $0.idsRefusedMilliseconds > Self.longestRequestIDWaitMilliseconds
            }
        }
        guard let wait = ahead.map(\.idsRefusedMilliseconds).max() else { return [] }
        return [.requestIDsRefused(ahead.map(\.shard), seconds: wait / 1000)]
    }

    /// Shards for which the map wants several replicas, but the answering nodes know of only one.
    private var shardsWithOneCopy: [Problem] {
        var shards: [String: [Int]] = [:]
        for (shard, status) in newestViews
        where status.members.count == 1 && map.shards.contains(shard) && map.members(of: shard).count > 1 {
            shards[status.members[0].node, default: []].append(shard)
        }
        return nodes.compactMap { node in
            // Skip the shards that the node does not serve. The view may still name a node that restarted without its
            // records.
            let held = Set(node.status?.shards.filter { [.serving, .leaving].contains($0.state) }.map(\.shard) ?? [])
            let last = (shards[node.name] ?? []).filter(held.contains)
            return last.isEmpty ? nil : .oneCopyLeft(last, on: node.name)
        }
    }
}

extension Problem {
    /// Whether another problem describes the same condition more precisely.
    fileprivate func isRedundant(among problems: [Problem]) -> Bool {
        let critical = problems.lazy.filter { $0.kind == kind && $0.severity == .critical && $0 != self }
        switch kind {
        case .memoryFull: return self == nodes.first.map(Self.followerFull) && critical.contains { $0.nodes == nodes }
        // The remedy identifies the database. Only its primary sees the refusals.
        case .databaseFull: return severity == .notice && critical.contains { $0.remedy == remedy }
        default: return false
        }
    }

    /// The problem without control characters, so that text from another process cannot inject lines or terminal
    /// escapes.
    fileprivate var onOneLine: Problem {
        var problem = self
        problem.summary = summary.onOneLine
        problem.remedy = remedy.onOneLine
        return problem
    }
}
