import KVNode
import KVSharding
import KVWire

/// Answers "may this node stop now?", for `shardkv node may-stop` and the admin path `/may-stop`.
extension ClusterStatus {
    /// Why the node should keep running; empty = each of its shards keeps its minimum of members without it.
    ///
    /// A shard whose list is too short for that pauses during any stop. It must have all its other nodes, and one that
    /// has no other node needs a disk.
    package func objections(toStopping name: String) -> [String] {
        let views = newestViews
        let reliable = statuses.filter { status in
            !status.isDraining && !status.problems.contains { Problem($0).kind == .diskFails }
        }
        let served = reliable.map { status in
            (
                node: status.node,
                shards: Set(status.shards.filter { [.serving, .leaving].contains($0.state) }.map(\.shard))
            )
        }
        var (short, last, missing) = ([Int](), [Int](), Set<String>())
        for shard in map.shards {
            let (owners, members) = (map.members(of: shard), views[shard]?.members.map(\.node) ?? [])
            guard owners.contains(name) || members.contains(name) else { continue }
            let others = served.filter { $0.node != name && members.contains($0.node) && $0.shards.contains(shard) }
            let wanted = owners.filter { $0 != name }
            if others.count < min(wanted.count, map.minMembers(of: shard)) {
                short.append(shard)
                missing.formUnion(wanted.filter { owner in !others.contains { $0.node == owner } })
            } else if others.isEmpty, settings?.durability ?? .memory == .memory {
                last.append(shard)
            }
        }
        var objections: [String] = []
        if !short.isEmpty {
            let nodes = missing.sorted(by: NaturalOrder.precedes).listed
            objections.append("\(short.listedShards) would have too few members, since \(nodes) cannot stand in yet")
        }
        if !last.isEmpty { objections.append("\(last.listedShards) would lose the only copy, which is in memory") }
        // Without the registry the other members cannot drop the node, so its shards would take no writes.
        let failing = statuses.filter { $0.problems.contains { Problem($0).kind == .registryFails } }.map(\.node)
        if failing.contains(where: { $0 != name }) { objections.append("the registry fails at \(failing.listed)") }
        return objections
    }

    package static func text(toStop name: String, _ objections: [String]) -> String {
        objections.isEmpty ? "\(name) may stop\n" : "\(name) must not stop now: \(objections.joined(separator: "; "))\n"
    }
}
