internal import ChildProcess
internal import Foundation
internal import KVHistory
internal import KVRegistry
internal import KVSharding
internal import NIOCore
internal import Synchronization

/// The target of the faults: the processes of a run, the proxies between them, and their shard map.
final class ChaosCluster: Sendable {
    let scenario: Scenario
    let losses: LossWatch
    let mapPath: String
    let addresses: [String: NodeAddress]
    let etcd: EtcdProcess?
    private let published = Mutex(1)
    let skipsFlushes: Bool
    private let binary: String
    private let registry: String
    private let statusLog: URL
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
        binary = setup.binary
        skipsFlushes = setup.skipsFlushes
        self.recorder = recorder
        try FileManager.default.createDirectory(at: directory, withIntermediateDirectories: true)
        var proxies: [String: Proxy] = [:]
        for node in scenario.nodes { proxies[node] = try await Proxy(on: group) }
        self.proxies = proxies
        addresses = proxies.mapValues { NodeAddress(host: "127.0.0.1", port: $0.port) }
        let mode = scenario.mode
        etcd = mode.hasEtcd ? try await EtcdProcess(binary: setup.etcdBinary, directory: directory) : nil
        let registry = etcd?.location ?? directory.appendingPathComponent("registry").path
        self.registry = registry
        servers = try Dictionary(
            uniqueKeysWithValues: proxies.map {
                ($0, try ServerProcess(node: $0, setup, scenario, registry: registry, proxy: $1, directory: directory))
            }
        )
        statusLog = directory.appendingPathComponent("status.txt")
        mapPath = directory.appendingPathComponent("map.json").path
        losses = LossWatch(try openRegistry(registry), recorder, hasDisks: mode.hasDisks)
        try publish(1)
    }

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
        try scenario.series.map(UInt64(number), addresses: addresses).json()
    }

    private func writeMap(_ text: String) throws {
        try Data(text.utf8).write(to: URL(fileURLWithPath: mapPath), options: .atomic)
    }

    /// Waits until every node serves what the map gives it.
    /// - Returns: why it does not; nil = it does.
    func obstacle(after seconds: Int) async throws -> String? {
        guard skipsFlushes else { return try await status(after: seconds) }
        // A power cut empties disks that never flush, and the shards then wait for an operator.
        let recover = [binary, "recover", "--without-disks", "--yes", "--shardmap", mapPath, "--registry", registry]
        for _ in 0..<seconds {
            if try await status(after: 1) == nil { return nil }
            await (try Child(recover, log: statusLog)).wait(seconds: 60)
        }
        return try await status(after: 1)
    }

    private func status(after seconds: Int) async throws -> String? {
        let status = try Child([binary, "status", "--shardmap", mapPath, "--wait-ready", "\(seconds)"], log: statusLog)
        await status.wait(seconds: seconds + 60)
        return status.hasSucceeded ? nil : status.output
    }

    func close() async {
        await end(scenario.nodes)
        await etcd?.kill()
        for proxy in proxies.values { proxy.close() }
    }
}
