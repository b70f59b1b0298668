internal import ChildProcess
internal import Foundation
internal import KVRegistry
internal import ShardKV
internal import Synchronization
internal import TestCertificates

/// Nodes and a three-member etcd, each node on a machine of its own, as docs/operations.md installs them.
final class HostedCluster: Sendable {
    /// A machine for the node that an operator may add.
    static let spare = "n9"
    /// The cores that all servers and etcd share when they have too little CPU.
    private static let littleCores = 0.3
    /// A port of etcd without TLS, for this tool alone.
    private static let observerPort = 2381

    let plan: NetworkPlan
    let hosts: Hosts
    /// The cluster's registry, as this tool reads it.
    let registry: any Registry
    private let setup: Setup
    private let directory: URL
    private let certificates: TestCertificates?
    /// The processes that should be running, by the names of their logs.
    private let processes = Mutex<[String: Child]>([:])

    init(_ plan: NetworkPlan, _ setup: Setup, subnet: Int, directory: URL) async throws {
        try FileManager.default.createDirectory(at: directory, withIntermediateDirectories: true)
        let names = plan.nodes + [Self.spare]
        let hosts = try await Hosts(names, subnet: subnet, directory: directory)
        self.plan = plan
        self.hosts = hosts
        self.setup = setup
        self.directory = directory
        certificates = plan.hasTLS ? try TestCertificates(names.map { "\($0)@\(hosts.addresses[$0]!)" } + ["ops"]) : nil
        let members = plan.etcdHosts.map { "\(hosts.addresses[$0]!):\(Self.observerPort)" }
        registry = try openRegistry("etcd://\(members.joined(separator: ","))")
        try ControlGroup("\(plan.seed)").limit(cores: plan.hasLittleCPU ? Self.littleCores : nil)
        try Data("ops read,write,administer certificate\n".utf8).write(to: directory.appending(path: "tokens"))
        if !plan.isPlanned { try writeMap() }
    }

    var mapPath: String { directory.appending(path: "map.json").path }

    /// The processes that ended by themselves.
    var died: [String] { processes.withLock { $0 }.filter { !$0.value.isRunning }.keys.sorted() }

    func address(of node: String) -> String { "\(hosts.addresses[node]!):\(NetworkFault.nodePort)" }

    private func writeMap() throws {
        let nodes = plan.nodes.map { #""\#($0)": {"address": "\#(hosts.addresses[$0]!)", "port": 9000}"# }
        let shards = (1...NetworkPlan.shardCount).map { shard in
            #""\#(shard)": \#((0..<NetworkPlan.replicaCount).map { plan.nodes[(shard + $0) % plan.nodes.count] })"#
        }
        let map = """
            {"numShards": \(shards.count), "nodes": {\(nodes.joined(separator: ", "))},
             "shards": {\(shards.joined(separator: ", "))}}
            """
        try Data(map.utf8).write(to: URL(filePath: mapPath))
    }

    // MARK: Machines

    /// Starts all machines but the spare.
    func begin() async throws {
        for node in plan.nodes { try switchOn(node) }
        guard plan.isPlanned else { return }
        _ = try await etcdLeader()
        let sizes = ["--nodes", "\(plan.nodes.count)", "--shards", "\(NetworkPlan.shardCount)"]
        let command = try command(["init", "--replace-after", "2s"] + sizes + registryOptions)
        await command.wait()
        guard command.hasSucceeded else { throw ChaosError("init failed: \(command.output)") }
    }

    /// Starts a machine's node and its member of etcd at the same moment, as a boot does.
    func switchOn(_ node: String) throws {
        if plan.etcdHosts.contains(node) { try start("etcd-\(node)", on: node, etcdCommand(on: node)) }
        try start(node, on: node, serverCommand(of: node))
    }

    func switchOff(_ node: String) async {
        for name in [node, "etcd-\(node)"] {
            let child = processes.withLock { $0.removeValue(forKey: name) }
            child?.signal(SIGKILL)
            await child?.wait()
        }
    }

    func signal(_ number: Int32, to node: String) { processes.withLock { $0[node] }?.signal(number) }

    /// - Parameter cores: nil = no limit of its own.
    func limit(_ node: String, cores: Double?) throws { try ControlGroup("\(plan.seed)", node).limit(cores: cores) }

    func close() async { for node in plan.nodes + [Self.spare] { await switchOff(node) } }

    private func start(_ name: String, on host: String, _ command: [String]) throws {
        let words = try ControlGroup("\(plan.seed)", name).enter + hosts.enter(host) + command
        let child = try Child(words, log: directory.appending(path: "\(name).log"))
        processes.withLock { $0[name] = child }
    }

    private func serverCommand(of node: String) -> [String] {
        var words = [setup.binary, "server", "--node", node] + registryOptions
        words += plan.isPlanned ? ["--address", address(of: node)] : ["--shardmap", mapPath]
        if plan.hasDisks { words += ["--data-dir", directory.appending(path: node).path] }
        guard let certificates else { return words + ["--insecure"] + setup.serverOptions }
        words += ["--tls-certificate", certificates.certificate(node), "--tls-key", certificates.key(node)]
        words += ["--tls-ca", certificates.authority, "--tokens", directory.appending(path: "tokens").path]
        return words + setup.serverOptions
    }

    // MARK: etcd

    /// What servers and commands need to reach etcd.
    var registryOptions: [String] {
        let members = plan.etcdHosts.map { "\(hosts.addresses[$0]!):\(NetworkFault.etcdPort)" }
        let location = ["--registry", "etcd://\(members.joined(separator: ","))"]
        guard let certificates else { return location }
        return location + ["--etcd-ca", certificates.authority]
            + ["--etcd-certificate", certificates.certificate("ops"), "--etcd-key", certificates.key("ops")]
    }

    private func etcdCommand(on host: String) -> [String] {
        func peer(_ host: String) -> String { "http://\(hosts.addresses[host]!):2380" }
        let address = hosts.addresses[host]!
        let client = "\(plan.hasTLS ? "https" : "http")://\(address):\(NetworkFault.etcdPort)"
        var words = [setup.etcdBinary, "--name", host, "--data-dir", directory.appending(path: "etcd-\(host)").path]
        words += ["--listen-client-urls", "\(client),http://\(address):\(Self.observerPort)"]
        words += ["--advertise-client-urls", client, "--listen-peer-urls", peer(host), "--pre-vote"]
        words += ["--initial-advertise-peer-urls", peer(host)]
        words += ["--initial-cluster", plan.etcdHosts.map { "\($0)=\(peer($0))" }.joined(separator: ",")]
        guard let certificates else { return words }
        return words + ["--cert-file", certificates.certificate(host), "--key-file", certificates.key(host)]
            + ["--client-cert-auth", "--trusted-ca-file", certificates.authority]
    }

    /// The machine whose member leads etcd. It waits until all members answer.
    func etcdLeader() async throws -> String {
        let deadline = ContinuousClock.now + .seconds(120)
        while ContinuousClock.now < deadline {
            var leaders: [String: String?] = [:]
            var hostsByMember: [String: String] = [:]
            for host in plan.etcdHosts {
                let request = "POST /v3/maintenance/status"
                let answer = await Loopback.ask(
                    request,
                    body: "{}",
                    host: hosts.addresses[host]!,
                    port: Self.observerPort
                )
                leaders[host] = .some(answer?.firstMatch(of: /"leader":"(\d+)"/).map { String($0.1) })
                if let member = answer?.firstMatch(of: /"member_id":"(\d+)"/) { hostsByMember[String(member.1)] = host }
            }
            if Set(leaders.values).count == 1, let leader = leaders.values.first ?? nil,
                let host = hostsByMember[leader]
            {
                return host
            }
            try await Task.sleep(for: .milliseconds(200))
        }
        throw ChaosError("the members of etcd do not agree on a leader")
    }

    // MARK: Clients

    /// A client on a machine that has no fault of its own.
    func makeClient(timeout: Duration) throws -> ShardKVClient {
        var configuration = ShardKVClient.Configuration(shardMap: .servers(plan.nodes.map(address)))
        configuration.timeout = timeout
        configuration.tls = certificates.map {
            .init(authorities: $0.authority, certificate: $0.certificate("ops"), key: $0.key("ops"))
        }
        return try ShardKVClient(configuration: configuration)
    }

    /// Starts a command of `shardkv` on the clients' machine. Each has a log of its own.
    func command(_ words: [String]) throws -> Child {
        let url = "shardkv://\(plan.nodes.map(address).joined(separator: ","))"
        var environment = plan.isPlanned ? ["SHARDKV_URL": url] : ["SHARDKV_SHARDMAP": mapPath]
        environment["SHARDKV_TLS_CA"] = certificates?.authority
        environment["SHARDKV_TLS_CERTIFICATE"] = certificates?.certificate("ops")
        environment["SHARDKV_TLS_KEY"] = certificates?.key("ops")
        let name = "command-\(UInt64(Date().timeIntervalSince1970 * 1e6))-\(words[0]).log"
        return try Child([setup.binary] + words, environment: environment, log: directory.appending(path: name))
    }

    /// Waits until every node serves what the map gives it.
    func waitUntilReady(_ moment: String) async throws {
        // A node that was dropped again and again waits up to a minute before it joins.
        let status = try command(["status", "--wait-ready", "120"])
        await status.wait(seconds: 180)
        guard status.hasSucceeded else { throw ChaosError("not ready \(moment): \(status.output)") }
    }
}
