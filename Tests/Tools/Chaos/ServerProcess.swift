internal import Foundation
internal import Synchronization
internal import TestCluster

/// A node as a process, which may be killed and restarted.
final class ServerProcess: Sendable {
    private struct State {
        var child: RunningProcess?
        /// It has started completely, and was not asked to end.
        var isUp = false
        var hasDied = false
        var redisPort = 0
    }

    /// Each process has ports of its own, so that two processes of one node can run at the same time.
    private struct Ports {
        let native: Int
        let admin: Int
        let redis: Int

        init() throws {
            let free = try freePorts(3)
            (native, admin, redis) = (free[0], free[1], free[2])
        }
    }

    private static let startTime = Duration.seconds(120)

    let node: String
    let machine: Machine
    private let cluster: Cluster
    private let proxy: Proxy
    private let state = Mutex(State())

    init(node: String, of cluster: Cluster, _ setup: Setup, proxy: Proxy) throws {
        self.node = node
        self.cluster = cluster
        self.proxy = proxy
        machine = try Machine(directory: URL(filePath: cluster.dataPath(node)).deletingLastPathComponent(), setup)
    }

    /// One of its processes ended though it was not asked to.
    var hasDied: Bool { state.withLock { $0.hasDied || $0.isUp && $0.child?.isRunning == false } }
    var redisPort: Int { state.withLock { $0.redisPort } }

    /// Starts a process and waits until it has registered. The process itself waits while etcd is away.
    func start() async throws {
        // A server does not start on a full disk. Times to live outlive a process by the wall clock.
        if cluster.options.hasDisks { for setting in Machine.Setting.allCases { try machine.set(setting, to: 0) } }
        let ports = try Ports()
        let child = try launch(at: ports)
        state.withLock { $0.child = child }
        guard try await comesUp(child, at: ports, by: .now + Self.startTime) else {
            let reason = child.errors.split(separator: "\n").last { $0.lowercased().hasPrefix("error") } ?? ""
            throw ChaosError("\(node) exited during startup: \(reason)")
        }
        state.withLock { $0.isUp = true }
    }

    /// Starts a second process of the node, which cannot reach the first and has to take its place.
    func replace() async throws {
        let first = release()
        defer { first?.signal(SIGKILL) }
        proxy.lead(to: nil)
        try await start()
        if await first?.wait() == false { throw ChaosError("\(node) keeps running beside its second process") }
    }

    /// Starts a second process of the node, which has to give up.
    func startInVain() async throws {
        let second = try launch(at: Ports())
        let hasExited = await second.wait()
        if try await second.finish().exitCode == 0 || !hasExited {
            throw ChaosError("a second \(node) was not refused")
        }
    }

    /// SIGKILL, also of a process that is stopped; or SIGTERM, which may take as long as the handover.
    func beginToEnd(with signal: Int32) { release()?.signal(signal) }

    func waitForEnd() async {
        await state.withLock { $0.child }?.wait(seconds: 20)
        proxy.lead(to: nil)
    }

    /// SIGSTOP or SIGCONT.
    func signal(_ number: Int32) { state.withLock { $0.child }?.signal(number) }

    /// - Returns: false if nothing was changed, because the server is down or starting.
    @discardableResult
    func set(_ setting: Machine.Setting, to value: Int) throws -> Bool {
        try state.withLock { state in
            guard state.isUp || value == 0 else { return false }
            try machine.set(setting, to: value)
            return true
        }
    }

    private func launch(at ports: Ports) throws -> RunningProcess {
        let options = [("--listen", ports.native), ("--admin-listen", ports.admin), ("--redis-listen", ports.redis)]
        return try cluster.launch(
            node,
            options: options.flatMap { [$0, "127.0.0.1:\($1)"] },
            environment: machine.environment
        )
    }

    /// From now on the process may end.
    private func release() -> RunningProcess? {
        let hasDied = hasDied
        return state.withLock { state in
            state.hasDied = hasDied
            state.isUp = false
            return state.child
        }
    }

    /// A server listens, then registers, and then shows its metrics.
    private func comesUp(_ child: RunningProcess, at ports: Ports, by deadline: ContinuousClock.Instant) async throws
        -> Bool
    {
        while child.isRunning {
            if ContinuousClock.now > deadline { throw ChaosError("\(node) does not start") }
            if await http("GET /metrics", port: ports.admin) != nil {
                proxy.lead(to: ports.native)
                state.withLock { $0.redisPort = ports.redis }
                return true
            }
            try await Task.sleep(for: .milliseconds(25))
        }
        return false
    }
}
