import KVMetadata
package import KVRegistry
package import KVShardMap

/// Publishes a shard map to the whole cluster, by writing it to the registry.
///
/// The registry remembers the fingerprints of earlier maps. So a server that starts with a stale copy of the file
/// changes nothing, whereas an edit under a running server takes effect even if it restores an earlier map.
package struct MapPublisher: Sendable {
    package enum Outcome: Equatable {
        /// The map is now the cluster's map, or already was.
        case inForce
        /// The map is ignored, which is not an error: it is stale, it differs only in addresses or zones, or the
        /// planner writes this cluster's maps.
        case isOld(String)
        case refused(String)
    }

    /// The message for a map file that is offered to a cluster in which the planner places the shards.
    package static let plannedRefusal =
        "the cluster is planned: start a node to add it, or run shardkv node remove NODE; "
        + "shardkv policy --mode file returns to map files"

    private static let earlierMax = 64

    private let registry: any Registry
    private let onChange: ChangeObserver

    package init(_ registry: any Registry, onChange: @escaping ChangeObserver = { _ in }) {
        self.registry = registry
        self.onChange = onChange
    }

    /// Makes `map` the cluster's map, unless it is stale or invalid for this cluster.
    /// - Parameter isChange: true for a deliberate change, such as an edit of a watched file. False for the file that a
    ///   server finds at startup, which may be stale.
    /// - Parameter base: the map from which this one was derived, which must still be in force.
    package func publish(_ map: ShardMap, isChange: Bool, routing: KeyRouting, after base: ShardMap? = nil)
        async throws(RegistryError) -> Outcome
    {
        while true {
            let snapshot = try await registry.read()
            if let entry = snapshot.entries.first(where: { $0.key == ClusterPolicy.key }),
                try (registry.value(of: entry) as ClusterPolicy).isPlanned
            {
                return .isOld(Self.plannedRefusal)
            }
            if let refusal = Self.evaluate(map, by: routing) { return refusal }
            let entry = snapshot.entries.first { $0.key == "map" }
            let earlierEntry = snapshot.entries.first { $0.key == "maps" }
            var earlier =
                earlierEntry.map { String(decoding: $0.value, as: UTF8.self).split(separator: " ").map(String.init) }
                ?? []
            let mark = String(map.fingerprint, radix: 16)
            var auditLine: String?
            if let entry {
                guard let current = try? ShardMap(json: entry.value) else {
                    throw registry.unreadable(entry, "it is not a shard map")
                }
                if map.hasSameContent(as: current) { return .inForce }
                if let base, base != current { return .refused("another map has just taken effect: try again") }
                if let outcome = Self.evaluate(
                    map,
                    after: current,
                    wasInForce: earlier.contains(mark),
                    isChange: isChange
                ) {
                    return outcome
                }
                // Record the current map's fingerprint too. That map may come from the planner, which records none.
                let last = String(current.fingerprint, radix: 16)
                if !earlier.contains(last) { earlier.append(last) }
                auditLine = map.publication(after: current)
            }
            let marks = (earlier.filter { $0 != mark } + [mark]).suffix(Self.earlierMax).joined(separator: " ")
            do {
                let outcomes = try await registry.replace([
                    RegistryChange(key: "map", expected: entry?.revision ?? 0, value: Array(map.json().utf8)),
                    RegistryChange(key: "maps", expected: earlierEntry?.revision ?? 0, value: Array(marks.utf8)),
                ])
                guard case .written? = outcomes.first else { continue }
            } catch {
                if let auditLine { onChange("may have \(auditLine)") }
                throw error
            }
            if let auditLine { onChange(auditLine) }
            return .inForce
        }
    }

    /// Returns a refusal if the map would route keys to other shards than the cluster does.
    private static func evaluate(_ map: ShardMap, by routing: KeyRouting) -> Outcome? {
        if map.hashTags != routing.hashTags {
            let state = "hashTags is \(map.hashTags), and the cluster was bootstrapped with \(routing.hashTags)"
            return .refused("\(state), which cannot be changed: restore a backup into a new cluster")
        }
        if map.numShards != routing.shardCount {
            return .refused(
                "numShards is \(map.numShards), and the cluster has \(routing.shardCount) shards, a number that "
                    + "cannot be changed: write the data to a new cluster"
            )
        }
        return nil
    }

    /// Returns why the map must not replace the current one, or nil if it should be published.
    private static func evaluate(
        _ map: ShardMap,
        after current: ShardMap,
        wasInForce: Bool,
        isChange: Bool
    ) -> Outcome? {
        if let number = map.epoch, let inForce = current.epoch, number <= inForce {
            if map.hasSamePlacement(as: current) { return .isOld("its addresses differ from the current map") }
            if !isChange && number < inForce {
                return .isOld("its epoch is \(number); the current epoch is \(inForce)")
            }
            return .refused("epoch \(number) is not above \(inForce), the epoch of the map in force: raise it")
        }
        if !isChange && wasInForce && map.epoch == nil {
            return .isOld("it is an earlier map; to return to it, run shardkv shardmap publish FILE")
        }
        let faults = ShardMap.checkSuccession(of: current, by: map)
        return faults.isEmpty ? nil : .refused(ShardMapError(faults: faults).summary)
    }
}
