/// The order of the shards in which nodes hold arcs. Shards are numbers from 0.
///
/// Keys that differ only in their last byte, such as the tags of the Redis databases, have shards with close numbers.
/// So consecutive numbers are a golden angle apart on the ring, which spreads them evenly over the arcs.
struct Ring {
    /// The shard at each position.
    let shards: [Int]
    /// The position of each shard.
    let positions: [Int]

    init(shardCount: Int) {
        func areCoprime(_ one: Int, _ other: Int) -> Bool { other == 0 ? one == 1 : areCoprime(other, one % other) }
        var step = max(1, shardCount * 382 / 1000)
        while !areCoprime(step, shardCount) { step += 1 }
        let positions = (0..<shardCount).map { [step] in $0 * step % shardCount }
        self.positions = positions
        shards = positions.indices.sorted { positions[$0] < positions[$1] }
    }

    /// The shards before and after a shard.
    func neighbors(of shard: Int) -> [Int] {
        [shards[(positions[shard] + shards.count - 1) % shards.count], shards[(positions[shard] + 1) % shards.count]]
    }

    /// All shards in order, beginning with one that is not inside a range of shards that pass `test`.
    func shards(keepingTogether test: (Int) -> Bool) -> [Int] {
        let start = shards.firstIndex { !test($0) } ?? 0
        return Array(shards[start...] + shards[..<start])
    }
}
