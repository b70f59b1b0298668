import KVMembership
internal import KVMetadata
internal import KVNode
package import KVRegistry
internal import KVShardMap
internal import KVWire

/// What operators do by mistake: they start a node twice, restore an old registry, and let two clusters meet.
extension SimulatedCluster {
    /// Starts a second process of a node, on a machine that cannot reach the first one. The first one does not hear
    /// of it, and `callers` still reach it.
    package func startTwin(_ name: String, callers: Set<String>) {
        guard twins[name] == nil, let first = processes.removeValue(forKey: name) else { return }
        log("\(name) runs twice; \(callers.sorted()) reach process \(first.number)")
        twins[name] = (first, callers)
        start(name)
    }

    func endTwin(_ name: String) {
        guard let first = twins.removeValue(forKey: name)?.process else { return }
        log("process \(first.number) of \(name) ends")
        first.disconnect()
        cancelTasks(of: first)
        first.forgetWaiting()
        ends[first.number] = instant()
    }

    func process(of name: String, reachedFrom sender: String) -> SimulatedProcess? {
        let twin = twins[name].flatMap { $0.callers.contains(sender) ? $0.process : nil }
        return twin ?? processes[name]
    }

    // MARK: The registry

    /// R12 needs a running server, and that each one has seen something newer than the backup.
    /// - Returns: false if that condition does not hold, in which case nothing happens.
    package func restoreRegistry(_ backup: RegistryTable) -> Bool {
        guard registry.lost == nil, twins.isEmpty, starting.isEmpty, !processes.isEmpty,
            processes.values.allSatisfy({ hello(of: $0).registryRevision > backup.revision })
        else { return false }
        log("the registry goes back to revision \(backup.revision)")
        // Also ended processes: a change of theirs may be under way.
        registry.lost = (registry.table, Set(processes.values.map(\.number)).union(ends.keys))
        registry.table = backup
        return true
    }

    /// The operator finds the newest backup.
    func repairRegistry() {
        guard let lost = registry.lost else { return }
        log("the registry has its newest state again")
        registry.table = lost.table
        registry.lost = nil
        for process in processes.values { process.toldRevision = 0 }
        tellNodes()
    }

    func hello(of process: SimulatedProcess) -> Hello { process.handler.hello(connection: 0, now: process.now) }

    // MARK: Other clusters

    /// Senders that are no members: a client, a server of another cluster, and one that knows this cluster's name.
    static let strangers = ["stranger", "neighbour", "impostor"]

    func foreignCluster(of sender: String) -> ClusterIdentity? {
        switch sender {
        case "neighbour": ClusterIdentity(name: "other", shardCount: identity.shardCount, secret: identity.secret)
        case "impostor": ClusterIdentity(name: identity.name, shardCount: identity.shardCount, secret: "guessed")
        default: nil
        }
    }
}
