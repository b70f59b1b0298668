import KVOperations
import KVWire

/// Finds the source's present primaries.
///
/// A deposed primary may call itself master for a long time, so its own word is not enough. The other primaries of its
/// Cluster must agree, or its sentinels. Without those, none of its replicas may have been promoted.
final class Discovery {
    private let address: SourceAddress
    private let isCluster: Bool
    private var sentinels: SentinelGroup?
    /// All servers with data that were ever named, in the order in which to try them.
    private var known: [Endpoint] = []
    /// All replicas that each primary has had, by its run id.
    private var replicas: [String: Set<Endpoint>] = [:]
    /// The names by which a later run recognizes the source.
    private(set) var names: [String]

    init(_ address: SourceAddress, sentinelMaster: String?) throws {
        self.address = address
        let server = try SourceServer(address)
        isCluster = server.info.isClusterNode
        if server.info.isSentinel {
            let group = try SentinelGroup(of: server, at: address, chosen: sentinelMaster)
            sentinels = group
            names = ["\(address)/\(group.name)"]
        } else {
            guard sentinelMaster == nil else { throw CommandFailure("--sentinel-master needs a sentinel's address") }
            known = [address.endpoint]
            names = ["\(address)"]
        }
    }

    /// Uses new connections, because a host's name may lead to another server by now.
    func primaries() throws -> [Primary] {
        let found = isCluster ? try firstAnswer(clusterPrimaries) : [try onlyPrimary()]
        for primary in found { remember(replicasOf: primary) }
        return found
    }

    func remember(replicasOf primary: Primary) {
        let endpoints = primary.server.info.replicas.map(\.endpoint)
        replicas[primary.server.info.runID, default: []].formUnion(endpoints)
        remember(endpoints)
    }

    private func remember(_ endpoints: [Endpoint]) {
        for endpoint in endpoints where !known.contains(endpoint) { known.append(endpoint) }
    }

    /// Tries the known servers in turn, and throws the first one's error if all fail.
    private func firstAnswer<Answer>(_ ask: (SourceAddress) throws -> Answer) throws -> Answer {
        var failure: (any Error)?
        for (index, endpoint) in known.enumerated() {
            do {
                let answer = try ask(address.at(endpoint))
                if isCluster { known.swapAt(0, index) }
                return answer
            } catch {
                if (error as? Interruption)?.refusesSwitch == true { throw error }
                failure = failure ?? error
            }
        }
        throw failure ?? Interruption("no sentinel of \(names[0]) answers")
    }

    private func clusterPrimaries(seenBy seed: SourceAddress) throws -> [Primary] {
        let view = try ClusterView(of: SourceServer(seed), at: seed)
        try view.requireSettled()
        remember(view.nodes.compactMap(\.endpoint))
        let missing = RedisPartition.slotCount - view.owners.flatMap(\.slots).reduce(0) { $0 + $1.count }
        guard missing == 0 else {
            throw Interruption(
                "\(missing) slots of \(seed.role) have no primary: see redis-cli --cluster check \(seed)"
            )
        }
        let primaries = try view.owners.map { node in
            guard let endpoint = node.endpoint else {
                throw Interruption("\(seed.role)'s node \(node.id) has no address")
            }
            let primary = try Primary(address.at(endpoint), slots: node.slots)
            let own = try ClusterView(of: primary.server, at: primary.address)
            try own.requireSettled()
            guard own.ownSlots == node.slots, own.agrees(with: view) else {
                throw Interruption("\(seed.role)'s nodes \(seed) and \(endpoint) disagree about the slots")
            }
            return primary
        }
        if primaries.count == 1 { try checkForRival(of: primaries[0], among: known) }
        names = [names[0]] + view.owners.map(\.id)
        return primaries
    }

    private func onlyPrimary() throws -> Primary {
        let verdict = try sentinels?.primary()
        let primary = try verdict?.endpoint.map { try Primary(address.at($0)) } ?? firstAnswer(primary(of:))
        remember([primary.address.endpoint])
        if verdict?.isCertain == true {
            // The sentinels overrule a deposed primary, but know nothing yet of a replica that was promoted by hand.
            try checkForRival(of: primary, among: Array(replicas[primary.server.info.runID] ?? []))
            return primary
        }
        if sentinels == nil, let found = try SentinelGroup(watching: primary.server, at: primary.address) {
            sentinels = found
            return try onlyPrimary()
        }
        try checkForRival(of: primary, among: known)
        if sentinels != nil, primary.server.info.replicas.isEmpty {
            throw Interruption(
                "\(primary.server.name) may no longer be the primary: it has no replica, and too few of its "
                    + "sentinels answer; give a sentinel's address, with its password in REDISCLI_AUTH",
                refusesSwitch: true
            )
        }
        return primary
    }

    /// Returns the server itself, or the one that it replicates.
    private func primary(of seed: SourceAddress) throws -> Primary {
        let info = try SourceServer(seed, timeoutSeconds: known.count == 1 ? 10 : 2).info
        return try Primary(Endpoint(info["master_host"], info["master_port"]).map(address.at) ?? seed)
    }

    /// Throws if a server that no longer follows the primary continues its stream.
    private func checkForRival(of primary: Primary, among servers: [Endpoint]) throws {
        let info = primary.server.info
        let following = info.replicas.filter { $0.silence <= 1 }.map(\.endpoint)
        for endpoint in servers where endpoint != primary.address.endpoint && !following.contains(endpoint) {
            guard let other = try? SourceServer(address.at(endpoint), timeoutSeconds: 1).info, other.isPrimary,
                other.formerStream?.id == info.stream || other.stream == info.formerStream?.id
            else { continue }
            throw Interruption(
                "both \(primary.address) and \(endpoint) are primaries: each may have writes that the other lacks, "
                    + "so save a dump of both before you stop or demote the one that the writers do not use",
                refusesSwitch: true
            )
        }
    }
}
