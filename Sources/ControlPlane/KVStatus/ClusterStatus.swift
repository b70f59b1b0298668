package import KVMetadata
package import KVShardMap
import KVWire

/// The nodes' responses to GetStatus, and the diagnosis that follows from them. `shardkv status`, the metrics and the
/// dashboard show it.
///
/// The caller is the process that collected the responses. A view is the numbered list of a shard's replicas, and its
/// members are the in-sync ones.
package struct ClusterStatus: Sendable {
    /// Why a node gave no status.
    package struct Failure: Error {
        package let message: String

        package init(_ message: String) { self.message = message.onOneLine }
    }

    package struct Node: Sendable {
        package let name: String
        package let address: String
        package let answer: Result<GetStatusResponse, Failure>
        /// Whether the node is reachable, but it or the caller has rejected the other's credentials.
        package let isRefusal: Bool

        package init(name: String, address: String, answer: Result<GetStatusResponse, Failure>, isRefusal: Bool = false)
        {
            self.name = name
            self.address = address
            self.answer = answer
            self.isRefusal = isRefusal
        }

        /// The node's status, or nil if the request failed.
        package var status: GetStatusResponse? { try? answer.get() }
        package var isSilent: Bool { status == nil && !isRefusal }
    }

    /// How long the other nodes take to notice that a node is silent.
    package static let noticeMilliseconds = 700

    package let map: ShardMap
    /// The nodes that were asked, sorted by name. They may be a subset of the map's nodes.
    package private(set) var nodes: [Node]
    /// Shards whose replicas differ for longer than a write takes.
    package var differing: [Int] = []
    /// The quoted names of a few stranded keys of each database, if the caller has listed them.
    package var strandedKeyNames: [Int: [String]] = [:]

    package init(map: ShardMap, nodes: [Node]) {
        self.map = map
        self.nodes = nodes
    }

    /// The statuses of the nodes that gave one.
    package var statuses: [GetStatusResponse] { nodes.compactMap(\.status) }

    /// The newest settings that a node knows, or nil if no node answered.
    package var settings: SettingsReport? { statuses.compactMap(\.settings).max { $0.revision < $1.revision } }

    /// When the last good backup began, in milliseconds since 1970. It is nil if no node knows of one.
    package var lastBackupMilliseconds: UInt64? {
        settings.flatMap { $0.lastBackupMilliseconds == 0 ? nil : $0.lastBackupMilliseconds }
    }

    /// The start of the recovery window, in milliseconds since 1970, or nil if no series of backups has reported it.
    package var firstBackupMilliseconds: UInt64? {
        settings.flatMap { $0.firstBackupMilliseconds == 0 ? nil : $0.firstBackupMilliseconds }
    }

    /// Whether a node did not answer although another node still hears from it. It may have failed just now, so the
    /// caller should ask the others again after `noticeMilliseconds`.
    package var isContradictory: Bool { nodes.contains { $0.isSilent && witness(of: $0.name) != nil } }

    /// Replaces the responses of some nodes with newer ones.
    package mutating func update(_ newer: [Node]) {
        nodes = nodes.map { node in newer.first { $0.name == node.name } ?? node }
    }

    /// The reasons why the cluster is not ready: a refused map, an unreachable node with shards, or a replica that is
    /// not serving. The list is empty if the cluster is ready.
    package var obstacles: [String] {
        let views = newestViews
        return faults + requestIDObstacles + nodes.compactMap { unservedShards(of: $0, views) }
    }

    /// Why a node of the map does not serve all its shards, or nil if it does.
    package func obstacle(of name: String) -> String? {
        guard let node = nodes.first(where: { $0.name == name }) else { return nil }
        if case .failure(let failure) = node.answer { return "\(name): \(failure.message)" }
        return unservedShards(of: node, newestViews)
    }

    private func unservedShards(of node: Node, _ views: [Int: ShardStatus]) -> String? {
        guard let status = node.status else { return nil }
        // A node with a stale replica list (view) may have been dropped from the shard without knowing it.
        let serving = Set(
            status.shards.filter { own in
                let newest = views[own.shard] ?? own
                let isMember = own.view == newest.view || newest.members.contains { $0.node == node.name }
                return own.state == .serving && isMember
            }.map(\.shard)
        )
        let missing = map.shards(of: node.name).filter { !serving.contains($0) }
        return missing.isEmpty ? nil : "\(node.name): does not serve yet: \(missing.listedShards)"
    }

    /// The longest normal time for which a shard refuses writes with a `request_id`. A shard does so for 10 s after
    /// losing the table that deduplicates retries (rule S5 of docs/internals/replication.md). A longer wait indicates a
    /// wrong clock, and is reported in `problems` instead of `obstacles`.
    static let longestRequestIDWaitMilliseconds: UInt64 = 15_000

    /// The temporary refusal of writes with a `request_id`, if any. Unlike other obstacles, it is not in `problems`.
    package var requestIDObstacles: [String] {
        let waits = statuses.flatMap(\.shards).map(\.idsRefusedMilliseconds)
        guard let wait = waits.filter((1...Self.longestRequestIDWaitMilliseconds).contains).max() else { return [] }
        return ["after the restart, writes with a request_id are refused for \((wait + 999) / 1000) s more"]
    }

    /// The obstacles that waiting does not remove.
    package var faults: [String] {
        nodes.compactMap { node in
            switch node.answer {
            case .failure(let failure): map.shards(of: node.name).isEmpty ? nil : "\(node.name): \(failure.message)"
            case .success(let status):
                status.mapError.isEmpty ? nil : Problem.mapRefused(at: node.name, status.mapError.onOneLine).text
            }
        }
    }

    /// Whether every shard is served by all its nodes, and no problem is worse than a notice.
    package var isReady: Bool { obstacles.isEmpty && problems.allSatisfy { $0.severity == .notice } }

    /// For each shard, the report with the newest view.
    package var newestViews: [Int: ShardStatus] {
        var views: [Int: ShardStatus] = [:]
        for shard in statuses.flatMap(\.shards) where shard.view > views[shard.shard]?.view ?? 0 {
            views[shard.shard] = shard
        }
        return views
    }

    // MARK: What the cluster survives

    /// Whether all nodes of the map were asked for their status.
    var isComplete: Bool { nodes.count == map.nodes.count }

    /// By shard: the members of its newest view that serve it, are not draining, and have no failing disk.
    var reliableMembers: [Int: [String]] {
        let views = newestViews
        var members: [Int: [String]] = [:]
        for status in statuses where !status.isDraining && !status.reports(.diskFails) {
            for own in status.shards where [.serving, .leaving].contains(own.state) {
                guard views[own.shard]?.members.contains(where: { $0.node == status.node }) == true else { continue }
                members[own.shard, default: []].append(status.node)
            }
        }
        return members
    }

    /// etcd's members, as reported by the node that reaches the most of them. A partitioned node may have a stale list.
    package var etcdMembers: [EtcdMember] {
        func rank(_ members: [EtcdMember]) -> (Int, Int) { (members.count { $0.failure.isEmpty }, members.count) }
        return statuses.map(\.etcdMembers).max { rank($0) < rank($1) } ?? []
    }

    /// Which single failures the cluster survives. It is nil if not all nodes were asked, or none has answered.
    package var faultTolerance: FaultTolerance? {
        let statuses = statuses
        guard isComplete, !statuses.isEmpty else { return nil }
        // Count a node as a member if the caller got no status from it but its peers still hear from it.
        let hidden = Set(nodes.filter { $0.status == nil && witness(of: $0.name) != nil }.map(\.name))
        let hiddenMembers = newestViews.mapValues { $0.members.map(\.node).filter(hidden.contains) }
        // Rely on the nodes' reports instead of etcd's health: an etcd that is out of space answers probes, but cannot
        // record a failover.
        let takesWrites = !statuses.allSatisfy { $0.reports(.registryFails) }
        let voters = etcdMembers.map { member in
            let unlisted = statuses.filter { $0.etcdMembers.contains { $0.id == member.id && $0.isUnlisted } }
            return FaultTolerance.Voter(
                host: NodeAddress(parsing: member.address)?.host ?? member.id,
                isHealthy: member.failure.isEmpty,
                unlistedAt: Set(unlisted.map(\.node))
            )
        }
        return FaultTolerance(
            map: map,
            members: reliableMembers.merging(hiddenMembers) { $0 + $1 },
            etcd: statuses.contains { $0.registry.hasPrefix("etcd://") } ? voters : nil,
            registryWorks: takesWrites
        )
    }

    // MARK: Replicas that differ

    /// Returns the shards whose replicas differ and are unchanged since `earlier`. Requiring both rules out differences
    /// that come from writes in flight.
    package func differing(since earlier: ClusterStatus) -> [Int] {
        let before = earlier.digests
        let now = digests
        return now.filter { shard, digests in Set(digests.values).count > 1 && before[shard] == digests }.keys.sorted()
    }

    /// Whether any replicas differ now. If so, the caller should read the status again and use `differing(since:)`.
    package var mayDiffer: Bool { digests.values.contains { Set($0.values).count > 1 } }

    /// The problems of the `differing` shards. Members that have the same writes must have the same records. Otherwise
    /// a difference only shows that a write is stuck on its way.
    var differenceProblems: [Problem] {
        let reports = memberReports
        var diverged = [Int]()
        var stuck = [Int]()
        var behind = Set<String>()
        for shard in differing {
            let members = reports[shard] ?? [:]
            let byVersion = Dictionary(grouping: members.values, by: \.lastVersion)
            if byVersion.values.contains(where: { Set($0.map(\.digest)).count > 1 }) {
                diverged.append(shard)
            } else {
                stuck.append(shard)
                behind.formUnion(members.filter { $0.value.lastVersion != byVersion.keys.max() }.keys)
            }
        }
        return (diverged.isEmpty ? [] : [.replicasDiffer(diverged)])
            + (stuck.isEmpty ? [] : [.writesWait(stuck, for: behind.sorted())])
    }

    /// The content hashes of each shard's members, by node.
    private var digests: [Int: [String: UInt64]] { memberReports.mapValues { $0.mapValues(\.digest) } }

    /// The reports of each shard's members, by node. Nodes with an old view are left out, because they may have been
    /// dropped without knowing it.
    private var memberReports: [Int: [String: ShardStatus]] {
        let views = newestViews
        var reports: [Int: [String: ShardStatus]] = [:]
        for node in nodes {
            for shard in node.status?.shards ?? []
            where shard.state == .serving && shard.view >= views[shard.shard]?.view ?? 0 {
                reports[shard.shard, default: [:]][node.name] = shard
            }
        }
        return reports
    }
}

extension GetStatusResponse {
    func reports(_ kind: Problem.Kind) -> Bool { problems.contains { $0.kind == kind.rawValue } }
}
