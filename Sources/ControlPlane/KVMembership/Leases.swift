import KVCore
import KVMetadata
import KVShardMap

/// The leases under which this node answers reads (rule R7 of docs/internals/replication.md). Shards whose other
/// replicas are the same processes share one lease, so a new grant renews a few leases, however many shards there are.
struct Leases: Sendable {
    /// What a lease depends on.
    struct Terms: Hashable, Sendable {
        /// The process of each other replica, by its node.
        let grantors: [String: UInt64]
        /// Whether the lease lasts only while this node keeps reading the registry.
        let needsRegistry: Bool

        init(grantors: [ShardView.Replica], needsRegistry: Bool = false) {
            self.grantors = Dictionary(uniqueKeysWithValues: grantors.map { ($0.node, $0.process) })
            self.needsRegistry = needsRegistry
        }

        /// When the lease ends, by the grants that the node has now.
        func end(_ known: ClusterState) -> MonotonicTime {
            if !known.keeps(.lease), !grantors.isEmpty { return MonotonicTime.max.earlier(by: 1) }
            return min(known.grants.leaseEnd(from: grantors), needsRegistry ? known.registry.leaseEnd : .max)
        }
    }

    /// The state is the end that all shards of a lease have been given, or nil if some have not.
    private var leases = ShardGroups<Terms, MonotonicTime?>()

    var needRegistry: Bool { leases.groups.keys.contains(where: \.needsRegistry) }

    func terms(of shard: Int) -> Terms? { leases.key(of: shard) }

    /// Puts a shard under the lease with these terms, or under none. The next `renew` reports that lease.
    mutating func assign(_ shard: Int, to terms: Terms?) {
        leases.assign(shard, to: terms) { nil }
        if let terms { leases.setState(of: terms, to: nil) }
    }

    /// Returns the leases that have a new end or new shards.
    mutating func renew(_ known: ClusterState) -> [(shards: Set<Int>, end: MonotonicTime)] {
        var renewed: [(shards: Set<Int>, end: MonotonicTime)] = []
        leases.updateEach { terms, shards, published in
            let end = terms.end(known)
            if exchange(&published, with: end) != end { renewed.append((shards, end)) }
        }
        return renewed
    }
}
