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
        let child = try launch()
        state.withLock { $0.child = child }
        guard try await comesUp(child, by: .now + Self.startTime) else {
            let reason = child.errors.split(separator: "\n").last { $0.lowercased().hasPrefix("error") } ?? ""
            throw ChaosError("\(node) ended at its start: \(reason)")
        }
        state.withLock { $0.isUp = true }
    }

    /// Starts a second process of the node, which cannot reach the first and has to take its place.
    func replace() async throws {
        let first = release()
        defer { first?.signal(SIGKILL) }
        proxy.lead(to: nil)
        try await start()
        if await first?.wait() == false { throw ChaosError("\(node) goes on beside its second process") }
    }

    /// Starts a second process of the node, which has to give up.
    func startInVain() async throws {
        let second = try launch()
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

    /// Each process chooses its own ports, so that two of one node can run at the same time.
    private func launch() throws -> RunningProcess {
        let ports = ["--listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0", "--redis-listen", "127.0.0.1:0"]
        return try cluster.launch(node, options: ports, environment: machine.environment)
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
    private func comesUp(_ child: RunningProcess, by deadline: ContinuousClock.Instant) async throws -> Bool {
        while child.isRunning {
            if ContinuousClock.now > deadline { throw ChaosError("\(node) does not start") }
            let output = child.errors
            if let port = Self.port(after: "listening on ", in: output),
                let redis = Self.port(after: "serving Redis on ", in: output),
                let admin = Self.port(after: "metrics at http://", in: output)
            {
                proxy.lead(to: port)
                state.withLock { $0.redisPort = redis }
                if await http("GET /metrics", port: admin) != nil {
                    return true
                }
            }
            try await Task.sleep(for: .milliseconds(25))
        }
        return false
    }

    private static func port(after words: String, in text: String) -> Int? {
        guard let end = text.firstRange(of: "\(words)127.0.0.1:")?.upperBound else { return nil }
        let digits = text[end...].prefix(while: \.isNumber)
        return digits.endIndex < text.endIndex ? Int(digits) : nil
    }
}
