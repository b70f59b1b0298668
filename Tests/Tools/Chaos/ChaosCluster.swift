internal import Foundation
internal import KVHistory
internal import KVRegistries
internal import KVRegistry
internal import KVSharding
internal import NIOCore
internal import Synchronization
internal import TestCluster

/// The target of the faults: the processes of a run, the proxies between them, and their shard map.
final class ChaosCluster: Sendable {
    let scenario: Scenario
    let losses: LossWatch
    let addresses: [String: NodeAddress]
    let skipsFlushes: Bool
    private let cluster: Cluster
    private let published = Mutex(1)
    private let proxies: [String: Proxy]
    private let servers: [String: ServerProcess]
    private let recorder: Recorder

    init(
        _ scenario: Scenario,
        _ setup: Setup,
        directory: URL,
        recorder: Recorder,
        on group: any EventLoopGroup
    ) async throws {
        self.scenario = scenario
        skipsFlushes = setup.skipsFlushes
        self.recorder = recorder
        var proxies: [String: Proxy] = [:]
        for node in scenario.nodes { proxies[node] = try await Proxy(on: group) }
        self.proxies = proxies
        addresses = proxies.mapValues { NodeAddress(host: "127.0.0.1", port: $0.port) }
        // The proxies tell callers apart by their first message, so there is no TLS.
        var options = Cluster.Options.minimal(nodes: scenario.nodes.count, shards: [])
        options.registry = scenario.mode.hasEtcd ? .etcd(members: 1) : .directory
        options.hasDisks = scenario.mode.hasDisks
        options.proxy = { [proxies] node, _ in proxies[node]! }
        options.serverOptions = ["--threads", "\(scenario.threads)"] + setup.serverOptions
        options.binary = setup.binary
        options.directory = directory
        let cluster = try Cluster(options)
        self.cluster = cluster
        servers = try Dictionary(
            uniqueKeysWithValues: proxies.map { ($0, try ServerProcess(node: $0, of: cluster, setup, proxy: $1)) }
        )
        losses = LossWatch(try openRegistry(cluster.registry!), recorder, hasDisks: options.hasDisks)
        try publish(1)
    }

    var mapPath: String { cluster.mapPath }
    var etcd: Etcd? { cluster.etcd }

    /// Nodes whose process ended by itself.
    var died: [String] { servers.values.filter(\.hasDied).map(\.node).sorted() }

    func server(_ node: String) -> ServerProcess { servers[node]! }

    func proxy(_ node: String) -> Proxy { proxies[node]! }

    func start(_ nodes: [String]) async throws {
        try await withThrowingTaskGroup { group in
            for node in nodes { group.addTask { try await self.server(node).start() } }
            try await group.waitForAll()
        }
    }

    /// Ends these nodes at the same moment.
    func end(_ nodes: [String], with signal: Int32 = SIGKILL) async {
        let begin = recorder.now
        for node in nodes {
            losses.ended(node)
            server(node).beginToEnd(with: signal)
        }
        for node in nodes { await server(node).waitForEnd() }
        recorder.add(crash: Span(begin, recorder.now))
    }

    /// The lock of a registry's directory or of a data directory refuses a second process. Without such a lock, the
    /// second process replaces the first.
    func startSecondProcess(of node: String) async throws {
        guard scenario.mode.hasEtcd, !scenario.mode.hasDisks else { return try await server(node).startInVain() }
        losses.ended(node)
        try await server(node).replace()
    }

    /// Puts a map of the series into the file that all servers follow.
    func publish(_ number: Int) throws {
        published.withLock { $0 = number }
        try writeMap(text(ofMap: number))
    }

    /// Puts a map into the file that the servers have to refuse. The incomplete one lacks shard 1.
    /// - Returns: the number of the map that was there.
    func spoilMap(isStale: Bool) throws -> Int {
        let number = published.withLock { $0 }
        let incomplete = try text(ofMap: number).replacing("\"epoch\": \(number)", with: "\"epoch\": 1000000")
            .split(separator: "\n").filter { !$0.contains("\"1\": [") }.joined(separator: "\n")
        try writeMap(isStale ? text(ofMap: number - 1) : incomplete)
        return number
    }

    private func text(ofMap number: Int) throws -> String {
        try scenario.series.map(UInt64(number), addresses: addresses, hashTags: true).json()
    }

    private func writeMap(_ text: String) throws {
        try Data(text.utf8).write(to: URL(fileURLWithPath: mapPath), options: .atomic)
    }

    /// Waits until every node serves what the map gives it.
    /// - Returns: the obstacle, or nil if there is none.
    func obstacle(after seconds: Int) async throws -> String? {
        guard skipsFlushes else { return try await status(after: seconds) }
        // A power cut empties disks that never flush, and the shards then wait for an operator.
        let recover = ["recover", "--without-disks", "--yes"] + cluster.registryOptions
        for _ in 0..<seconds {
            if try await status(after: 1) == nil { return nil }
            try await cluster.command(recover, isLogged: true).wait()
        }
        return try await status(after: 1)
    }

    private func status(after seconds: Int) async throws -> String? {
        let status = try await cluster.command(["status", "--wait-ready", "\(seconds)"], isLogged: true)
            .finish(within: seconds + 60)
        return status.exitCode == 0 ? nil : status.text
    }

    func close() async {
        await end(scenario.nodes)
        await etcd?.stop()
        for proxy in proxies.values { proxy.close() }
    }
}
