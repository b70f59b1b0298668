package import KVShardMap

extension ShardMap {
    /// Replicated shards that would lose all their replicas if one host or zone failed.
    package struct Exposure: Sendable, Hashable {
        /// The failure domain, such as `host 10.0.0.1` or `zone a`.
        package let place: String
        /// The affected shards, in ascending order.
        package let shards: [Int]

        package var summary: String { "all replicas are in \(place), and can fail together" }
    }

    /// The replicated shards whose replicas are all on one host, or else in one zone, although the map has several.
    package var exposures: [Exposure] {
        let hosts = nodes.mapValues(\.host)
        let zones = Dictionary(uniqueKeysWithValues: nodes.keys.map { ($0, zone(of: $0)!) })
        let groups = [("host", hosts), ("zone", zones)].filter { Set($0.1.values).count > 1 }
        var found: [String: [Int]] = [:]
        for shard in shards where members(of: shard).count > 1 {
            let list = members(of: shard)
            guard
                let (kind, group) = groups.first(where: { _, group in list.allSatisfy { group[$0] == group[list[0]] } })
            else { continue }
            found["\(kind) \(group[list[0]]!)", default: []].append(shard)
        }
        return found.sorted { NaturalOrder.precedes($0.key, $1.key) }.map { Exposure(place: $0, shards: $1) }
    }
}
