package import KVShardMap

/// Generates a shard map with nodes n1, n2, …, assigned to hosts round-robin. Nodes on one host get consecutive ports.
package struct ShardMapGenerator: Sendable {
    package var nodes: Int
    package var shards: Int
    /// Nodes per shard.
    package var replicas: Int
    /// If set, each shard gets a random number of replicas between `replicas` and this value.
    package var maxReplicas: Int?
    /// Whether to place shard i on nodes i, i + 1, …, wrapping around. It is ignored if that would crowd a shard's
    /// replicas into one zone or host.
    package var stripe: Bool
    /// The addresses of all hosts, separated by commas.
    package var address: String
    /// Comma-separated zones, which are assigned to the hosts round-robin, or nil for no zones.
    package var zones: String?
    package var basePort: Int
    package var epoch: UInt64?

    package static let defaultAddress = "127.0.0.1"
    package static let defaultBasePort = 9000

    package init(
        nodes: Int,
        shards: Int,
        replicas: Int,
        maxReplicas: Int? = nil,
        stripe: Bool = false,
        address: String = defaultAddress,
        basePort: Int = defaultBasePort,
        epoch: UInt64? = nil
    ) {
        self.nodes = nodes
        self.shards = shards
        self.replicas = replicas
        self.maxReplicas = maxReplicas
        self.stripe = stripe
        self.address = address
        self.basePort = basePort
        self.epoch = epoch
    }

    package func generate(using random: inout some RandomNumberGenerator) throws(ShardMapError) -> ShardMap {
        try check("nodes", nodes, in: 1...65535)
        try check("shards", shards, in: 1...ShardMap.maxShards)
        try check("replicas", replicas, in: 1...nodes)
        if let maxReplicas { try check("max-replicas", maxReplicas, in: replicas...nodes) }

        let hosts = address.split(separator: ",", omittingEmptySubsequences: false).map(String.init)
        let ports = (nodes + hosts.count - 1) / hosts.count
        let (lastPort, overflow) = basePort.addingReportingOverflow(ports - 1)
        guard basePort >= 1, !overflow, lastPort <= 65535 else {
            throw ShardMapError(
                place: "base-port",
                message: "\(ports) ports starting at \(basePort) do not fit into 1…65535"
            )
        }
        let zoneNames = zones?.split(separator: ",", omittingEmptySubsequences: false).map(String.init) ?? []
        let names = (1...nodes).map { "n\($0)" }
        var addresses: [String: NodeAddress] = [:]
        var zones: [String: String] = [:]
        for (node, name) in names.enumerated() {
            addresses[name] = NodeAddress(host: hosts[node % hosts.count], port: basePort + node / hosts.count)
            // The nodes of a host share its zone, unless there is only one host.
            let place = hosts.count > 1 ? node % hosts.count : node
            if !zoneNames.isEmpty { zones[name] = zoneNames[place % zoneNames.count] }
        }
        var counts = Array(repeating: replicas, count: shards)
        if let maxReplicas {
            for shard in counts.indices { counts[shard] = .random(in: replicas...maxReplicas, using: &random) }
        }
        let places = names.map { Placement.Node(zone: zones[$0] ?? addresses[$0]!.host, host: addresses[$0]!.host) }
        let lists = (stripe ? Self.stripes(places, counts) : nil) ?? Self.plan(places, counts)
        return try ShardMap(
            epoch: epoch,
            numShards: shards,
            hashTags: true,
            nodes: addresses,
            zones: zones,
            members: Dictionary(uniqueKeysWithValues: zip(1..., lists.map { $0.map { names[$0] } }))
        )
    }

    /// Places each shard on consecutive nodes. Returns nil if a zone or a host would get too many replicas of a shard.
    private static func stripes(_ nodes: [Placement.Node], _ counts: [Int]) -> [[Int]]? {
        let lists = counts.enumerated().map { shard, count in (0..<count).map { (shard + $0) % nodes.count } }
        let placement = Placement(nodes: nodes, lists: lists, replicas: counts)
        return lists.indices.contains { placement.crowdsZone($0) || placement.crowdsHost($0) } ? nil : lists
    }

    private static func plan(_ nodes: [Placement.Node], _ counts: [Int]) -> [[Int]] {
        var placement = Placement(nodes: nodes, lists: counts.map { _ in [] }, replicas: counts)
        placement.layOut()
        for (shard, count) in counts.enumerated() {
            for _ in placement.lists[shard].count..<count {
                _ = placement.place(shard, for: nil, [.zonesAndHosts, .zones, .none])
            }
        }
        Rebalancer.level(&placement)
        placement.spreadPrimaries()
        return placement.lists
    }

    private func check(_ name: String, _ value: Int, in range: ClosedRange<Int>) throws(ShardMapError) {
        guard range.contains(value) else {
            throw ShardMapError(place: name, message: "\(value) is outside \(range.lowerBound)…\(range.upperBound)")
        }
    }
}
