package import KVShardMap

/// Determines which single failures a cluster can still survive.
///
/// A cluster survives a failure if every shard keeps the members that it needs for writes, and the remaining nodes
/// still reach a quorum of etcd. Without that quorum no shard can drop a dead member.
package struct FaultTolerance: Sendable {
    /// A kind of failure domain.
    package enum Scope: String, Sendable, CaseIterable {
        /// One node, or one member of etcd.
        case process
        case host
        case zone
    }

    /// A voting member of etcd.
    package struct Voter: Sendable {
        let host: String
        let isHealthy: Bool
        /// The nodes whose `--registry` option does not list this member.
        let unlistedAt: Set<String>

        package init(host: String, isHealthy: Bool, unlistedAt: Set<String> = []) {
            self.host = host
            self.isHealthy = isHealthy
            self.unlistedAt = unlistedAt
        }
    }

    /// One process, host or zone, with the nodes and etcd members that fail with it.
    private struct Domain {
        let name: String
        var nodes: Set<String> = []
        /// Indices of `voters`.
        var voters: Set<Int> = []
    }

    private let map: ShardMap
    private let members: [Int: [String]]
    private let voters: [Voter]
    private let usesEtcd: Bool
    private let registryWorks: Bool

    /// - Parameters:
    ///   - members: by shard, the nodes that serve it now.
    ///   - etcd: nil if the registry is a directory, or empty if the members are unknown.
    ///   - registryWorks: whether the registry takes writes now.
    package init(map: ShardMap, members: [Int: [String]], etcd: [Voter]?, registryWorks: Bool = true) {
        self.map = map
        self.members = members
        voters = etcd ?? []
        usesEtcd = etcd != nil
        self.registryWorks = registryWorks
    }

    /// The kinds of failure domain that apply to this cluster. Zones apply only if a node declares one.
    package var scopes: [Scope] { map.zones.isEmpty ? [.process, .host] : Scope.allCases }

    /// Whether the cluster survives the loss of any one process, host or zone.
    package func survives(_ scope: Scope) -> Bool {
        let domains = domains(scope)
        return writableShards.count == placedShards.count
            && stoppedShards(by: domains, members: { members[$0] ?? [] }).isEmpty
            && domains.allSatisfy { hasQuorum(without: $0) && nodesCutFromEtcd(without: $0).isEmpty }
    }

    /// The verdict in one line, such as `survives the loss of any host`.
    package var summary: String {
        if usesEtcd, voters.isEmpty { return "fault tolerance is unknown: no node has the list of etcd members" }
        let survived = scopes.filter(survives)
        let fatal = scopes.filter { !survives($0) }
        if !survived.contains(.process) { return "survives nothing: one more failure can cause an outage" }
        let named = survived.count > 1 ? Array(survived.dropFirst()) : survived
        var text = "survives the loss of " + named.map { "any \($0)" }.joined(separator: " or ")
        if let scope = fatal.first { text += ", but not of \(isSingle(scope) ? "its only" : "every") \(scope)" }
        if survived.contains(.zone), voters.contains(where: { zone(ofHost: $0.host) == nil }) {
            text += " (the zones of etcd's members are unknown)"
        }
        return text
    }

    /// The single points of failure, as notices. Existing failures are reported elsewhere. A cluster with only one host
    /// or zone gets no notice about losing that host or zone.
    package var warnings: [Problem] {
        let places = scopes.filter { $0 != .process && !isSingle($0) }
        // A warning about hosts implies the same of zones, so only the narrowest scope gets one.
        let warnings = [
            places.compactMap(shardWarning).first,
            ([.process] + places).compactMap(quorumWarning).first,
            addressWarning(([.process] + places).flatMap(domains)),
        ]
        return warnings.compactMap(\.self)
    }

    // MARK: Failure domains

    private func domains(_ scope: Scope) -> [Domain] {
        if scope == .process {
            return map.nodeNames.map { Domain(name: $0, nodes: [$0]) }
                + voters.indices.map { Domain(name: "etcd", voters: [$0]) }
        }
        var domains: [String: Domain] = [:]
        for (node, address) in map.nodes {
            let name = scope == .host ? address.host : map.zones[node] ?? address.host
            domains[name, default: Domain(name: name)].nodes.insert(node)
        }
        for (index, voter) in voters.enumerated() {
            // If everything runs on one host, zones are mere labels of nodes, and etcd belongs to none of them.
            if scope == .zone, isSingle(.host) { break }
            let name = scope == .host ? voter.host : zone(ofHost: voter.host) ?? voter.host
            domains[name, default: Domain(name: name)].voters.insert(index)
        }
        return domains.values.sorted { NaturalOrder.precedes($0.name, $1.name) }
    }

    /// The zone of a host, taken from the nodes on it. It is nil if the host has no nodes, or their zones differ.
    private func zone(ofHost host: String) -> String? {
        let zones = Set(map.nodes.filter { $0.value.host == host }.keys.compactMap(map.zone))
        return zones.count == 1 ? zones.first : nil
    }

    /// Whether the whole cluster is on one host, or in one zone, depending on `scope`.
    private func isSingle(_ scope: Scope) -> Bool {
        if scope == .zone { return Set(map.nodes.keys.map(map.zone)).count == 1 }
        return Set(map.nodes.values.map(\.host)).count == 1 && Set(voters.map(\.host)).count <= 1
    }

    // MARK: Shards

    private var placedShards: [Int] { map.shards.filter { !map.members(of: $0).isEmpty } }

    private var writableShards: [Int] {
        placedShards.filter { members[$0, default: []].count >= map.minMembers(of: $0) }
    }

    /// For each domain name, the shards that accept writes now but would stop if that domain failed.
    private func stoppedShards(by domains: [Domain], members: (Int) -> [String]) -> [String: [Int]] {
        var domainOfNode: [String: String] = [:]
        for domain in domains { for node in domain.nodes { domainOfNode[node] = domain.name } }
        var stopped: [String: [Int]] = [:]
        for shard in writableShards {
            let places = members(shard).map { domainOfNode[$0] ?? $0 }
            for place in Set(places) where places.count(where: { $0 != place }) < map.minMembers(of: shard) {
                stopped[place, default: []].append(shard)
            }
        }
        return stopped
    }

    private func shardWarning(_ scope: Scope) -> Problem? {
        let domains = domains(scope)
        let stopped = stoppedShards(by: domains) { members[$0] ?? [] }
        let shards = Set(stopped.values.joined())
        guard let minimum = shards.map(map.minMembers(of:)).max() else { return nil }
        let isTemporary = stoppedShards(by: domains, members: map.members(of:)).isEmpty
        let needed = max(3, minimum + 1)
        return Problem(
            .singlePointOfFailure,
            .notice,
            shards: Array(shards),
            "the loss of \(Self.any(scope, of: Array(stopped.keys))) would stop writes; "
                + "\(shards.count) of \(map.numShards) shards are at risk",
            remedy: isTemporary
                ? "until all replicas are back, run shardkv node may-stop before any maintenance"
                : "give each shard \(needed) replicas, and spread the nodes over \(needed) \(scope)s or more"
        )
    }

    /// Formats alternatives, such as `zone east or west`.
    private static func any(_ scope: Scope, of names: [String]) -> String {
        let names = names.sorted(by: NaturalOrder.precedes)
        let shown = names.count > 4 ? Array(names.prefix(3)) + ["one of \(names.count - 3) more"] : names
        return "\(scope) \(shown.joined(separator: " or "))"
    }

    // MARK: etcd

    private func healthyVoters(without domain: Domain?) -> [Voter] {
        voters.indices.filter { domain?.voters.contains($0) != true }.map { voters[$0] }.filter(\.isHealthy)
    }

    private func hasQuorum(without domain: Domain?) -> Bool {
        registryWorks && (!usesEtcd || 2 * healthyVoters(without: domain).count > voters.count)
    }

    /// The surviving nodes whose `--registry` lists no surviving etcd member.
    private func nodesCutFromEtcd(without domain: Domain) -> Set<String> {
        let unlisted = healthyVoters(without: domain).map(\.unlistedAt)
        return unlisted.reduce(unlisted.first ?? []) { $0.intersection($1) }.subtracting(domain.nodes)
    }

    private func quorumWarning(_ scope: Scope) -> Problem? {
        let fatal = domains(scope).filter { !hasQuorum(without: $0) }.map(\.name)
        guard hasQuorum(without: nil), !fatal.isEmpty else { return nil }
        let loss = scope == .process ? "one member" : Self.any(scope, of: fatal)
        return Problem(
            .singlePointOfFailure,
            .notice,
            "the loss of \(loss) would cost etcd its quorum, and no shard could fail over",
            remedy: voters.allSatisfy(\.isHealthy)
                ? "spread 3 or 5 members over 3 \(scope == .zone ? "zones" : "hosts") or more"
                : "keep its healthy members running"
        )
    }

    private func addressWarning(_ domains: [Domain]) -> Problem? {
        let nodes = Set(domains.filter { hasQuorum(without: $0) }.flatMap(nodesCutFromEtcd))
        if nodes.isEmpty { return nil }
        return Problem(
            .singlePointOfFailure,
            .notice,
            about: .nodes,
            nodes: nodes.sorted(by: NaturalOrder.precedes),
            "--registry lists too few etcd members: one failure could make all of them unreachable",
            remedy: "list all etcd members in --registry before the next start"
        )
    }
}
