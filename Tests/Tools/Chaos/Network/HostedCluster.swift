internal import Foundation
internal import KVRegistries
internal import KVRegistry
internal import ShardKV
internal import TestCluster

/// Nodes and a three-member etcd, each node on a machine of its own, as docs/operations.md installs them.
final class HostedCluster: Sendable {
    /// A machine for the node that an operator may add.
    static let spare = "n9"
    /// The cores that all servers and etcd share when they have too little CPU.
    private static let littleCores = 0.3

    let plan: NetworkPlan
    let hosts: Hosts
    /// The cluster's registry, as this tool reads it.
    let registry: any Registry
    private let cluster: Cluster
    private let etcd: Etcd

    init(_ plan: NetworkPlan, _ setup: Setup, subnet: Int, directory: URL) async throws {
        try FileManager.default.createDirectory(at: directory, withIntermediateDirectories: true)
        self.plan = plan
        hosts = try await Hosts(plan.nodes + [Self.spare], subnet: subnet, directory: directory)
        let shards = (1...NetworkPlan.shardCount).map { shard in
            (0..<NetworkPlan.replicaCount).map { (shard + $0) % plan.nodes.count + 1 }
        }
        var options = Cluster.Options()
        options.nodeCount = plan.nodes.count
        options.spares = [Self.spare]
        options.placement =
            plan.isPlanned ? .planned(["--replace-after", "2s", "--shards", "\(shards.count)"]) : .mapFile(shards)
        options.hasDisks = plan.hasDisks
        options.isSecure = plan.hasTLS
        options.serverOptions = setup.serverOptions
        options.hosts = hosts
        options.launcher = { [seed = plan.seed] in try ControlGroup("\(seed)", $0).enter }
        options.binary = setup.binary
        options.directory = directory
        cluster = try Cluster(options)
        etcd = cluster.etcd!
        registry = try openRegistry(etcd.observerLocation)
        try ControlGroup("\(plan.seed)").limit(cores: plan.hasLittleCPU ? Self.littleCores : nil)
    }

    var mapPath: String { cluster.mapPath }
    var registryOptions: [String] { cluster.registryOptions }

    /// The processes that ended by themselves.
    var died: [String] { cluster.servers.filter { !$0.value.isRunning }.keys.sorted() + etcd.died.map { "etcd-\($0)" } }

    func address(of node: String) -> String { cluster.address(node) }

    // MARK: Machines

    /// Starts all machines but the spare.
    func begin() async throws { try await cluster.start() }

    /// Starts a machine's node and its member of etcd at the same moment, as a boot does.
    func switchOn(_ node: String) throws {
        if etcd.names.contains(node) { try etcd.launch(node) }
        try cluster.start(node)
    }

    func switchOff(_ node: String) async {
        await cluster.stop(node)
        await etcd.stop(node)
    }

    func signal(_ number: Int32, to node: String) { cluster.servers[node]?.signal(number) }

    /// - Parameter cores: the node's CPU limit, or nil for no limit of its own.
    func limit(_ node: String, cores: Double?) throws { try ControlGroup("\(plan.seed)", node).limit(cores: cores) }

    func close() async { for node in plan.nodes + [Self.spare] { await switchOff(node) } }

    /// The machine whose member leads etcd. It waits until all members answer.
    func etcdLeader() async throws -> String { try await etcd.leader() }

    // MARK: Clients

    /// A client on a machine that has no fault of its own.
    func makeClient(timeout: Duration) throws -> ShardKVClient {
        var configuration = ShardKVClient.Configuration(shardMap: .servers(plan.nodes.map(address)))
        configuration.timeout = timeout
        configuration.tls = cluster.certificates.map { .init(authorities: $0.authority) }
        if let token = cluster.token { configuration.token = try .init(token) }
        return try ShardKVClient(configuration: configuration)
    }

    /// Starts a command of `shardkv` on the clients' machine. Each has a log of its own.
    func command(_ words: [String]) throws -> RunningProcess { try cluster.command(words, isLogged: true) }

    /// Waits until every node serves what the map gives it.
    func waitUntilReady(_ moment: String) async throws {
        // A node that was dropped again and again waits up to a minute before it joins.
        let status = try await command(["status", "--wait-ready", "120"]).finish(within: 180)
        guard status.exitCode == 0 else { throw ChaosError("not ready \(moment): \(status.text)") }
    }
}
