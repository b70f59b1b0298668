internal import Foundation
internal import KVHistory
internal import KVShardMap
internal import ShardKV
internal import Synchronization
internal import TestCluster

/// The target of the faults: the machines of a run, their processes, and their shard map.
final class ChaosCluster: Sendable {
    /// A machine for a node that is added.
    static let spare = "n9"
    /// The cores that all servers and etcd share when they have too little CPU.
    private static let littleCores = 0.3
    /// A node that was dropped again and again, or whose disk has failed, waits up to a minute before it joins.
    private static let readySeconds = 180

    let scenario: Scenario
    let setup: Setup
    let calendar: ClusterCalendar
    let recorder: Recorder
    let views: ViewWatch
    /// The network, or nil if there is no root and all processes share the loopback device.
    let hosts: Hosts?
    /// The files, addresses and commands of the cluster. `server(_:)` has its processes.
    let base: Cluster
    /// A token for the keys that begin with `Intruder.prefix`, or nil if the cluster has no tokens.
    let intruderToken: String?
    private let servers: [String: ServerProcess]
    private let hasSpare = Atomic(false)
    /// For each member of etcd, the number of faults that keep it down.
    private let etcdOutages = Mutex<[String: Int]>([:])
    /// The number of the map in the file.
    private let published = Atomic(0)

    /// - Parameter subnet: runs at the same time need different ones.
    init(_ scenario: Scenario, _ setup: Setup, subnet: Int, directory: URL) async throws {
        try FileManager.default.createDirectory(at: directory, withIntermediateDirectories: true)
        let (shape, machines) = (scenario.shape, scenario.shape.nodes + [Self.spare])
        self.scenario = scenario
        self.setup = setup
        calendar = try ClusterCalendar(path: directory.appending(path: "calendar").path)
        recorder = Recorder(calendar)
        hosts = setup.isRoot ? try await Hosts(machines, subnet: subnet, directory: directory) : nil
        var options = Cluster.Options()
        options.nodeCount = shape.nodes.count
        options.spares = [Self.spare]
        if shape.series != nil { options.placement = .mapFile([]) }
        if shape.replacesNodes { options.placement = .planned(["--replace-after", "2s", "--shards", "6"]) }
        options.registry = shape.hasEtcd ? .etcd(members: shape.nodes.count < 3 ? 1 : 3) : .directory
        options.hasDisks = shape.hasDisks
        options.isSecure = shape.isSecure
        options.serverOptions = ["--threads", "\(scenario.threads)"] + setup.serverOptions
        if scenario.isNearlyFull { options.serverOptions += Sessions.serverOptions }
        options.hosts = hosts
        options.binary = setup.binary
        options.directory = directory
        if setup.isRoot {
            options.launcher = { [seed = scenario.seed] in try ControlGroup("\(seed)", $0).enter }
            try ControlGroup("\(scenario.seed)").limit(cores: shape.hasLittleCPU ? Self.littleCores : nil)
        }
        let base = try Cluster(options)
        self.base = base
        intruderToken = shape.isSecure ? try await Intruder.makeToken(setup.binary, in: directory) : nil
        var servers: [String: ServerProcess] = [:]
        for node in machines {
            let percent = scenario.clockPercent(of: node)
            servers[node] = try ServerProcess(node: node, of: base, clockPercent: percent, calendar, setup)
        }
        self.servers = servers
        views = ViewWatch(base.etcd?.observerLocation ?? base.registry!, shape, recorder)
    }

    var nodes: [String] { scenario.shape.nodes }
    /// The nodes, and the spare if it is in use.
    var runningNodes: [String] { nodes + (hasSpare.load(ordering: .relaxed) ? [Self.spare] : []) }

    /// The processes that ended by themselves.
    var deaths: [String] {
        servers.values.flatMap(\.deaths).sorted() + (base.etcd?.died ?? []).map { "etcd-\($0) ended by itself" }
    }

    func server(_ node: String) -> ServerProcess { servers[node]! }

    // MARK: Processes

    /// Starts all machines but the spare at the same moment, and installs the cluster as docs/guides/install.md does.
    func boot() async throws {
        try publishNextMap()
        for member in base.etcd?.names ?? [] { try base.etcd?.launch(member) }
        try start(nodes)
        try await base.bootstrap()
    }

    /// Runs until its task is cancelled.
    func supervise() async throws {
        while true {
            try await Task.sleep(for: .milliseconds(500))
            for server in servers.values { try server.supervise() }
        }
    }

    /// While calls have deadlines, the storms and restarts of other runs must not be a second fault.
    func setPreferred(_ isPreferred: Bool) throws {
        if setup.isRoot { try ControlGroup("\(scenario.seed)").setPreferred(isPreferred) }
    }

    func startSpare() throws { if !hasSpare.exchange(true, ordering: .relaxed) { try start([Self.spare]) } }

    func stopSpare() async throws { if hasSpare.exchange(false, ordering: .relaxed) { try await stop([Self.spare]) } }

    /// - Parameter members: of etcd. Names of machines without a member are ignored.
    func start(_ nodes: [String], etcd members: [String] = []) throws {
        for node in nodes { try server(node).start() }
        try etcdOutages.withLock { outages in
            for member in members where base.etcd?.names.contains(member) == true {
                outages[member, default: 0] -= 1
                if outages[member] == 0 { try base.etcd?.launch(member) }
            }
        }
    }

    /// Ends these processes at the same moment. They stay down until `start`.
    func stop(_ nodes: [String], etcd members: [String] = [], by signal: Int32 = SIGKILL) async throws {
        etcdOutages.withLock { outages in for member in members { outages[member, default: 0] += 1 } }
        for node in nodes {
            views.noteEnd(of: node)
            server(node).beginToStop(by: signal)
        }
        for member in members { await base.etcd?.stop(member) }
        for node in nodes { try await server(node).waitForEnd() }
    }

    /// Kills these processes, and their disks lose what was not flushed. In one power cut of three, some of those
    /// sectors have reached the disks.
    func switchOff(_ nodes: [String], etcd members: [String] = [], _ random: inout SeededRandom) async throws {
        let tearing = random.chance(0.3) ? random.next() : nil
        try await stop(nodes, etcd: members)
        guard scenario.shape.hasDisks else { return }
        for node in nodes { try server(node).machine.dropUnflushed(tearing: tearing) }
    }

    func pause(_ nodes: [String], during body: () async throws -> Void) async throws {
        for node in nodes { server(node).setPaused(true) }
        defer { for node in nodes { server(node).setPaused(false) } }
        try await body()
    }

    // MARK: The map's file

    func publishNextMap() throws {
        published.add(1, ordering: .relaxed)
        try restoreMap()
    }

    func restoreMap() throws { try writeMap(published.load(ordering: .relaxed)) }

    /// Puts a map into the file that the servers have to refuse. The incomplete one lacks shard 1.
    func spoilMap(isIncomplete: Bool) throws {
        let number = published.load(ordering: .relaxed)
        guard isIncomplete || number == 1 else { return try writeMap(number - 1) }
        try writeMap(number) { text in
            text.replacing("\"epoch\": \(number)", with: "\"epoch\": 1000000")
                .split(separator: "\n").filter { !$0.contains("\"1\": [") }.joined(separator: "\n")
        }
    }

    private func writeMap(_ number: Int, edit: (String) -> String = { $0 }) throws {
        let addresses = nodes.map { ($0, NodeAddress(host: server($0).host, port: base.port($0))) }
        let map = try scenario.shape.series?
            .map(UInt64(number), addresses: Dictionary(uniqueKeysWithValues: addresses), hashTags: true)
        if let map { try Data(edit(map.json()).utf8).write(to: URL(filePath: base.mapPath), options: .atomic) }
    }

    // MARK: Clients

    /// - Parameter number: half of the clients read the map's file, if there is one. The others know only addresses.
    func makeClient(_ number: Int = 0, seconds: Int, token: String? = nil) throws -> ShardKVClient {
        let readsFile = number % 2 == 0 && scenario.shape.series != nil
        // A client cannot follow if all nodes move at once, so it needs what a DNS name would tell it.
        let mayMove = scenario.has { $0 == .newAddress || $0.losesRegistry }
        let addresses = mayMove ? nodes.flatMap(base.possibleAddresses) : nodes.map(base.address)
        var configuration = ShardKVClient.Configuration(
            shardMap: readsFile ? .file(path: base.mapPath) : .servers(addresses)
        )
        configuration.timeout = .seconds(seconds)
        configuration.hedging = number == 1
        configuration.replicatesWrites = scenario.replicatesWrites
        configuration.tls = base.certificates.map { .init(authorities: $0.authority) }
        if let token = token ?? base.token { configuration.token = try .init(token) }
        return try ShardKVClient(configuration: configuration)
    }

    /// Runs a command of `shardkv` on the clients' machine. Each has a log of its own.
    @discardableResult
    func run(_ words: [String]) async throws -> Finished {
        try await base.command(words, isLogged: true).finish(within: 120)
    }

    /// Waits until every node serves what the map gives it.
    func waitUntilReady(_ moment: String) async throws {
        let deadline = ContinuousClock.now + .seconds(Self.readySeconds)
        while true {
            let status = try await status(waitingFor: setup.skipsFlushes ? 1 : 10)
            // Nodes may seem ready for a moment, before they learn that they were dropped.
            if status.exitCode == 0, views.isWhole {
                calendar.isHeld = false
                return recorder.note("ready \(moment)")
            }
            if ContinuousClock.now > deadline { throw ChaosError("not ready \(moment): \(status.text)") }
            try await Task.sleep(for: .milliseconds(300))
        }
    }

    func status(waitingFor seconds: Int) async throws -> Finished {
        let status = try await run(["status", "--wait-ready", "\(seconds)"])
        // A power cut empties disks that never flush, and the shards then wait for an operator.
        if status.exitCode != 0, setup.skipsFlushes {
            try await run(["recover", "--without-disks", "--yes"] + base.registryOptions)
        }
        return status
    }
}
