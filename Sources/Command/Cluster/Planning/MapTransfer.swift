import KVMetadata
import KVPlanner
import KVShardMap
import KVStatus
import KVWire

/// The shard copies that a change of the shard map requires.
struct MapTransfer {
    private struct Copy {
        let node: String
        let shard: Int
        let bytes: UInt64
    }

    private let copies: [Copy]

    /// - Parameter status: the cluster's current status, which provides the shards' sizes.
    init(from old: ShardMap, to new: ShardMap, _ status: ClusterStatus) {
        var sizes: [Int: UInt64] = [:]
        for answer in status.nodes.compactMap({ try? $0.answer.get() }) {
            for shard in answer.shards { sizes[shard.shard] = max(shard.bytes, sizes[shard.shard] ?? 0) }
        }
        let diff = ShardMapDiff(from: old, to: new)
        copies = new.nodeNames.flatMap { node in
            diff.shards(of: node).gained.map { Copy(node: node, shard: $0, bytes: sizes[$0] ?? 0) }
        }
    }

    /// A summary such as `2 shards are copied, 1.5 GiB: 1 to n3, 1 to n6`.
    var summary: String {
        if copies.isEmpty { return "no shard is copied" }
        let counts = copies.reduce(into: [(node: String, count: Int)]()) { counts, copy in
            if counts.last?.node == copy.node {
                counts[counts.count - 1].count += 1
            } else {
                counts.append((copy.node, 1))
            }
        }
        return "\(copies.count) shard\(copies.count == 1 ? " is" : "s are") copied, \(Self.size(total)): "
            + counts.map { "\($0.count) to \($0.node)" }.joined(separator: ", ")
    }

    /// Returns a line such as `1 of 2 shards copied, 0.5 GiB of 1.5 GiB`.
    func progress(_ status: ClusterStatus) -> String {
        var count: Int = 0
        var bytes: UInt64 = 0
        for copy in copies {
            let answer = status.nodes.first { $0.name == copy.node }.flatMap { try? $0.answer.get() }
            guard let shard = answer?.shards.first(where: { $0.shard == copy.shard }) else { continue }
            if shard.state == .serving { count += 1 }
            bytes += shard.state == .serving ? copy.bytes : min(shard.copiedBytes, copy.bytes)
        }
        return "\(count) of \(copies.count) shards copied, \(Self.size(bytes)) of \(Self.size(total))"
    }

    private var total: UInt64 { copies.reduce(0) { $0 + $1.bytes } }

    private static func size(_ bytes: UInt64) -> String { ByteSize(bytes: Int(clamping: bytes)).description }
}
