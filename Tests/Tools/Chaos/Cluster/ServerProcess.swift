internal import Foundation
internal import Synchronization
internal import TestCluster

/// A node as a process. Faults overlap, so it counts them: it runs again when the last one has let it go.
final class ServerProcess: Sendable {
    private struct State {
        var child: RunningProcess?
        /// The reasons for which it is down. The first is that it has not been started yet.
        var outages = 1
        var pauses = 0
        /// Its disk has returned errors since its launch, so it may refuse to start.
        var hadDiskErrors = false
        var deaths: [String] = []
    }

    let node: String
    let machine: Machine
    let redisPort: Int
    private let cluster: Cluster
    private let state = Mutex(State())

    init(node: String, of cluster: Cluster, clockPercent: Int, _ calendar: ClusterCalendar, _ setup: Setup) throws {
        self.node = node
        self.cluster = cluster
        redisPort = try freePorts(1)[0]
        let directory = URL(filePath: cluster.dataPath(node)).deletingLastPathComponent()
        machine = try Machine(directory: directory, clockPercent: clockPercent, calendar, setup)
    }

    var host: String { String(cluster.address(node).prefix { $0 != ":" }) }
    /// How its processes ended though they were not asked to.
    var deaths: [String] { state.withLock { $0.deaths } }
    /// It has read its disk, and opened its port.
    var isUp: Bool { state.withLock { $0.outages == 0 ? $0.child : nil }.map(Self.hasStarted) == true }

    /// Takes back one `beginToStop`, or starts the node for the first time.
    func start() throws {
        try state.withLock { state in
            state.outages -= 1
            if state.outages == 0 { try launch(&state) }
        }
    }

    /// SIGKILL, or SIGTERM, which may take as long as the handover.
    func beginToStop(by signal: Int32) {
        state.withLock { state in
            noteDeath(&state)
            state.outages += 1
            state.child?.signal(signal)
        }
    }

    func waitForEnd() async throws {
        if await state.withLock({ $0.child })?.wait() == false { throw ChaosError("\(node) does not stop") }
    }

    func setPaused(_ isPaused: Bool) {
        state.withLock { state in
            state.pauses += isPaused ? 1 : -1
            state.child?.signal(state.pauses > 0 ? SIGSTOP : SIGCONT)
        }
    }

    func set(_ setting: Machine.Setting, to value: Int) throws {
        try state.withLock { state in
            try machine.set(setting, to: value)
            if try machine.returnsErrors() { state.hadDiskErrors = true }
        }
    }

    /// Starts the node again if its process has exited, as a service manager does.
    func supervise() throws { try state.withLock { if noteDeath(&$0) { try launch(&$0) } } }

    /// Starts a second process at other ports. A lock on the data or on the registry's directory must refuse it.
    /// Without such a lock it may take the place of the first, which is paused meanwhile.
    /// - Parameter isPatient: whether to wait on for a refusal. A process does nothing while etcd is away.
    func startSecondProcess(while isPatient: () -> Bool) async throws {
        guard isUp, let first = state.withLock({ $0.child }) else { return }
        let ports = try freePorts(2)
        let options = ["--listen", "\(host):\(ports[0])", "--redis-listen", "\(host):\(ports[1])"]
        if cluster.options.hasDisks || cluster.etcd == nil {
            let second = try cluster.launch(node, options: options)
            try await eventually("a second \(node) is refused", within: 120) { !second.isRunning || !isPatient() }
            if !second.isRunning, try await second.finish().exitCode == 0 {
                throw ChaosError("a second \(node) exits without an error")
            }
            return
        }
        state.withLock { $0.outages += 1 }
        setPaused(true)
        let second = try cluster.launch(node, options: options)
        try await Task.sleep(for: .seconds(3))
        setPaused(false)
        try await eventually("one of the two processes of \(node) exits", within: 120) {
            !first.isRunning || !second.isRunning
        }
        for process in [first, second] { process.end() }
        try start()
    }

    private func launch(_ state: inout State) throws {
        state.hadDiskErrors = try machine.returnsErrors()
        let options = ["--redis-listen", "\(host):\(redisPort)"]
        state.child = try cluster.launch(node, options: options, environment: machine.environment)
    }

    /// - Returns: whether the process has exited by itself.
    @discardableResult
    private func noteDeath(_ state: inout State) -> Bool {
        guard state.outages == 0, let child = state.child, !child.isRunning else { return false }
        if Self.hasStarted(child) || !state.hadDiskErrors {
            state.deaths.append("\(node) ended by itself: \(child.errors.split(separator: "\n").last ?? "")")
        }
        return true
    }

    /// A node opens its ports before it registers, and its start still fails if it then cannot claim its disk.
    private static func hasStarted(_ child: RunningProcess) -> Bool {
        child.errors.contains("listening on") && !child.errors.contains("can't write to its data directory")
    }
}
