internal import KVCore
internal import KVShardMap
package import KVWire

/// Where a key's requests go, and why.
package struct Explanation {
    package struct Replica {
        package let node: String
        package let isOfMap: Bool
        /// The node's average latency, or 0 if the client has not asked it yet.
        package let latencyMicroseconds: Double
        package let inFlight: Int
        package let load: Int
        /// The cost that the balancer compares.
        package let cost: Double
        /// How much longer reads avoid the node, or nil if it is not ejected.
        package let ejectedMilliseconds: UInt64?
    }

    package let hash: UInt32
    package let shard: Int
    package let mapMembers: [String]
    /// The shard's current replicas as last reported by a server, or nil if only the shard map is known.
    package let view: View?
    package let replicas: [Replica]
    /// The nodes that a read would ask, in this order.
    package let order: [String]
}

extension ClusterClient {
    /// Describes how a key is routed. It first fetches the shard map, if there is none yet, and the shard's current
    /// replicas.
    package func explain(_ key: [UInt8], timeoutMilliseconds: UInt64) async throws(CallFailure) -> Explanation {
        try Self.check(key: key)
        let map = try await fetchedMap(timeoutMilliseconds: timeoutMilliseconds)
        let shard = map.shard(ofKey: key)
        for node in map.members(of: shard) {
            let request = GetViewRequest(shard: shard)
            guard let view = try? await send(request, to: node, timeoutMilliseconds: timeoutMilliseconds) else {
                continue
            }
            learn(view)
            break
        }
        guard let route = try route(of: key) else { preconditionFailure("there is a map") }
        // A replicating client connects to all members, so that the key's next write reaches them at the same time.
        for node in route.members where replicatesWrites {
            let timeout = min(timeoutMilliseconds, attemptMilliseconds)
            _ = try? await send(GetViewRequest(shard: shard), to: node, timeoutMilliseconds: timeout)
        }
        let now = time.monotonicMicroseconds
        let members = map.members(of: route.shard)
        return Explanation(
            hash: key.withUnsafeBytes { map.routing.hash(of: $0) },
            shard: route.shard,
            mapMembers: members,
            view: view(of: route.shard),
            replicas: route.nodes.map { node in
                Explanation.Replica(
                    node: node.name,
                    isOfMap: members.contains(node.name),
                    latencyMicroseconds: node.latencyMicroseconds(now: now),
                    inFlight: node.inFlight,
                    load: node.load,
                    cost: node.cost(now: now),
                    ejectedMilliseconds: node.isEjected ? max(now / 1000, node.ejectedUntil) - now / 1000 : nil
                )
            },
            order: order(route)
        )
    }
}
