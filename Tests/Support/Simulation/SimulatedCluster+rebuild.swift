package import KVMetadata
internal import KVNode
package import KVRegistry
internal import KVShardMap
package import KVWire

/// A registry that is lost for good, and its rebuild (R19).
extension SimulatedCluster {
    /// - Parameters:
    ///   - remains: what is found in the registry's place: nothing, or an old backup.
    ///   - isOldOneReachable: the running nodes may go on using the old registry until it is rebuilt.
    package func loseRegistry(leaving remains: RegistryTable = RegistryTable(), isOldOneReachable: Bool = false) {
        log("the registry is lost; revision \(remains.revision) is left")
        // The checkers need the newest state, although no process finds it any more.
        if let restored = exchange(&registry.lost, with: nil) { registry.table = restored.table }
        registry.wreck = SimulatedRegistry.Wreck(table: remains, isOldOneReachable: isOldOneReachable)
    }

    /// Sends what `shardkv registry rebuild --yes` sends.
    package func rebuildRegistry(
        at name: String,
        without lost: [String] = [],
        _ completion: @escaping (Result<RebuildRegistryResponse, RPCError>) -> Void
    ) {
        let request = RebuildRegistryRequest(without: lost, isConfirmed: true)
        processes[name]?.answer(request, connection: 1 << 62, from: identity, timeoutMilliseconds: 0) { [self] result in
            log("rebuild at \(name) without \(lost): \(result)")
            completion(result)
        }
    }

    /// Whether the registry is lost, or a node waits for a rebuild that was interrupted.
    var needsRebuild: Bool {
        let entries = registry.foundEntries
        return registry.wreck != nil
            || allProcesses.contains { $0.registryCopy.standing(of: entries) == .stale }
    }

    /// Puts a new generation of the registry in force.
    func install(_ entries: [RegistryEntry], generation: UInt64) -> RegistryError? {
        guard generation > RegistryGeneration.of(registry.table.revision) else {
            return RegistryError(.unavailable, "another rebuild has written to the registry")
        }
        log("the registry has generation \(generation)")
        for entry in entries { noteRebuilt(entry) }
        noteAbandonedDisks(in: entries)
        (registry.table, registry.wreck) = (RegistryTable(), nil)
        registry.table.apply(RegistrySnapshot(entries: [], revision: RegistryGeneration.base(of: generation)))
        _ = replace(entries.map { RegistryChange(key: $0.key, expected: 0, value: $0.value) })
        return nil
    }

    /// The operator has confirmed a possible loss in the shards whose rebuilt views name members without their disks.
    private func noteRebuilt(_ entry: RegistryEntry) {
        guard entry.key.hasPrefix("shard/"), let shard = Int(entry.key.dropFirst(6)),
            let view = try? ShardView(json: entry.value)
        else { return }
        checkers?[shard].noteRebuild(view)
        let lost = view.members.filter { !$0.hasDisk }
        if !lost.isEmpty { checkers?[shard].giveUp(lost.map(\.node)) }
    }

    /// Tells the checkers of the nodes that the operator has named, and that the rebuild registers without their disks.
    private func noteAbandonedDisks(in entries: [RegistryEntry]) {
        for name in nodesNamedInRebuilds {
            guard let entry = entries.first(where: { $0.key == "node/\(name)" }),
                let registration = try? NodeRegistration(json: entry.value), registration.disk == nil
            else { continue }
            for checker in checkers?.shards ?? [] { checker.noteAbandonedDisk(of: name) }
        }
    }

    /// Ends a process that a rebuild has left out. In a random history its operator lets it join anew.
    func refuse(_ name: String) {
        log("\(name) was left out of a rebuild")
        crash(name)
        guard checkers != nil else { return }
        replaceDisk(name)
        after(100) { self.startIfDown(name) }
    }
}
