internal import KVHistory
internal import KVRegistry

/// The simulated registry, as the asynchronous code of a server or a command reaches it.
struct RegistryConnection: Registry {
    private let task: SimulatedTask
    private let isInstant: Bool
    private let isForStart: Bool

    private var cluster: SimulatedCluster { task.cluster }

    /// - Parameters:
    ///   - isInstant: calls take no time, and the caller must tell the nodes of its changes.
    ///   - isForStart: the caller is a starting server, which loses no answer because it repeats its calls.
    init(_ task: SimulatedTask, isInstant: Bool = false, isForStart: Bool = false) {
        self.task = task
        self.isInstant = isInstant
        self.isForStart = isForStart
    }

    var location: String { "" }

    func read() async throws(RegistryError) -> RegistrySnapshot {
        try await travel()
        try await check()
        let table = isRegistered ? cluster.registry.table : cluster.registry.foundTable
        try await travel()
        return RegistrySnapshot(entries: table.entries(since: 0), revision: table.revision)
    }

    func check() async throws(RegistryError) {
        guard let process = task.process, case let registry = cluster.registry else { return }
        let isAway =
            isRegistered
            ? registry.isAway(for: process.name, process.number)
            : registry.isUnreachable(from: process.name) || registry.lost?.witnesses.contains(process.number) == true
        if isAway { throw RegistryError(.unavailable, "the registry can't be reached") }
    }

    /// The simulation keeps no writes to a stale registry. Only R12 keeps a starting server from those.
    func replace(_ changes: [RegistryChange]) async throws(RegistryError) -> [RegistryOutcome] {
        try await travel()
        try await check()
        if cluster.registry.wreck != nil && !isRegistered || cluster.registry.lost != nil && !isForStart {
            throw RegistryError(.unavailable, "the registry is being repaired")
        }
        if isInstant { return cluster.write(changes) }
        let outcomes = cluster.replace(changes)
        let isLost = !isForStart && cluster.noise["registry", task.machine].chance(cluster.registry.lossProbability)
        try await travel()
        if isLost { throw RegistryError(.unavailable, "the answer is lost", isInDoubt: true) }
        return outcomes
    }

    func changes(since revision: UInt64) -> AsyncStream<RegistrySnapshot> {
        preconditionFailure("SimulatedCluster.tellNodes delivers the changes")
    }

    func ended(_ processes: [UInt64]) async -> Set<UInt64> { cluster.findEnded(processes) }

    func begin(process: UInt64, node: String) async throws(RegistryError) {}

    private var isRegistered: Bool { task.process?.isRegistered == true }

    private func travel() async throws(RegistryError) {
        if !isInstant, !task.isCancelled {
            let delay = cluster.registryDelay(for: task.machine)
            // Most calls read a copy that a watch keeps up to date.
            try? await task.sleep(for: .milliseconds(isForStart ? delay / 4 : delay))
        }
        if task.isCancelled { throw RegistryError(.unusable, "the caller has ended") }
        // The caller may flush its log next, and a slow flush holds the log's lock.
        if isForStart, let process = task.process { cluster.finishSlowFlush(of: process) }
    }
}
