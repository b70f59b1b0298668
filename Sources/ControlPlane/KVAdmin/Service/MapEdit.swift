import KVMetadata
import KVPlanner
import KVRegistry
import KVShardMap
import KVWire

/// What ChangePolicy does in a cluster that follows a map file: it derives the next shard map, and publishes it.
///
/// A node leaves in two steps, because clients need its address until others have copied its shards. The first request
/// empties it. A later one drops it from the map, once no view has it.
struct MapEdit {
    private let change: ChangePolicyRequest
    private let current: ShardMap
    private let record: ClusterRecord

    init(_ change: ChangePolicyRequest, of current: ShardMap, in record: ClusterRecord) {
        self.change = change
        self.current = current
        self.record = record
    }

    /// Publishes the next map, unless the request is a dry run or changes nothing.
    /// - Returns: a report with that map.
    func write(with publisher: MapPublisher) async throws(RPCError) -> PolicyReport {
        try record.requireKnown(change.remove)
        let next: ShardMap
        do throws(ShardMapError) {
            next = change.shardMap.isEmpty ? try edited() : try ShardMap(json: Array(change.shardMap.utf8))
            let faults = ShardMap.checkSuccession(of: current, by: next)
            if !faults.isEmpty { throw ShardMapError(faults: faults) }
            try requireOwnAddresses(in: next)
        } catch {
            throw RPCError(
                .failedPrecondition,
                "this change cannot be applied to the current shard map: \(error.summary)"
            )
        }
        if !change.isDryRun, !next.hasSameContent(as: current) { try await publish(next, with: publisher) }
        return PolicyReport(shardMap: next.json())
    }

    private func publish(_ next: ShardMap, with publisher: MapPublisher) async throws(RPCError) {
        let protection = DatabaseProtection(of: record.settings?.value.protectedDatabases ?? [])
        if let objection = protection.objection(toErasing: next.erasedShards(after: current)) {
            throw RPCError(.failedPrecondition, objection)
        }
        let outcome: MapPublisher.Outcome
        do throws(RegistryError) {
            outcome = try await publisher.publish(next, isChange: true, routing: current.routing, after: current)
        } catch { throw RPCError(.unavailable, "the shard map may or may not have changed: \(error.message)") }
        switch outcome {
        case .inForce: break
        case .isOld(let why), .refused(let why):
            throw RPCError(.failedPrecondition, "the new shard map is refused: \(why)")
        }
    }

    /// Refuses to bring a removed node back at another address. A process there could pass the other nodes'
    /// proofs of membership on to the real node.
    private func requireOwnAddresses(in next: ShardMap) throws(ShardMapError) {
        for name in next.nodeNames where current.nodes[name] == nil {
            guard let known = record.registrations[name]?.node.address, known != next.nodes[name] else { continue }
            throw ShardMapError(place: "nodes", message: "\(name) has run at \(known): a new address needs a new name")
        }
    }

    private func edited() throws(ShardMapError) -> ShardMap {
        let leaving = change.remove.filter { current.nodes[$0] != nil }
        var map = current
        for name in change.add { map = try adding(name, to: map, replacing: leaving.first ?? change.remove.first) }
        if leaving.contains(where: { !map.shards(of: $0).isEmpty }) { map = try map.emptying(leaving) }
        for name in Set(leaving) where change.isDryRun || !hasReplicas(name) { map = try map.dropping(name) }
        return map
    }

    /// Gives a node the shards of `old`, or else its share. A retry finds that done, and changes nothing.
    private func adding(_ name: String, to map: ShardMap, replacing old: String?) throws(ShardMapError) -> ShardMap {
        guard let address = NodeAddress(parsing: change.address) ?? map.nodes[name] else {
            throw ShardMapError(place: "nodes", message: "\(name) is new: add --address HOST:PORT")
        }
        let isListed = map.nodes[name] == address
        let hasShards = !map.shards(of: name).isEmpty
        let isOldEmpty = old.map { map.shards(of: $0).isEmpty } ?? true
        let zone = change.zone.isEmpty ? map.zones[name] : change.zone
        if isListed, hasShards, isOldEmpty, zone == map.zones[name] { return map }
        let others = isListed && !hasShards ? try map.dropping(name) : map
        guard let old else { return try others.adding(name, at: address, zone: zone) }
        return try others.replacing(old, by: name, at: address, zone: zone)
    }

    /// Whether the map in force gives the node a shard, or a view of one that is in use still names the node. A
    /// former replica counts, because a recovery may need its copy (R15).
    private func hasReplicas(_ name: String) -> Bool {
        current.shards.contains { shard in
            let owners = current.members(of: shard)
            let copies = record.views[shard].map { $0.replicas + $0.former.map(\.replica) } ?? []
            return owners.contains(name) || !owners.isEmpty && copies.contains { $0.node == name }
        }
    }
}
