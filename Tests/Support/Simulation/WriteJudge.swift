internal import KVCore
internal import KVHistory
internal import KVNode
internal import KVSharding
internal import KVWire
internal import SimulatedDisk

/// Writes keys of its own, each one once, and follows which machines have them. In the end a write may be missing only
/// if every node that had it was lost.
final class WriteJudge {
    /// A node that is or was a member of a shard.
    private struct Holder {
        let process: UInt64
        let disk: SimulatedDisk?
        /// It has the writes that were acknowledged before this instant.
        var until = UInt64.max
    }

    private static let writeCount = 12

    private let cluster: SimulatedCluster
    private let scenario: Scenario
    /// By shard: the writes that must be there, with the instants of their answers.
    private var writes: [Int: [(key: [UInt8], acknowledged: UInt64)]] = [:]
    private var holders: [Int: [String: Holder]] = [:]
    /// By shard: the nodes from which a map has taken it. A node may act on that map after the next one is in force.
    private var released: [Int: Set<String>] = [:]
    /// The first view of each shard's stream.
    private var streamStarts: [Int: UInt64] = [:]

    init(_ scenario: Scenario, _ cluster: SimulatedCluster) {
        self.cluster = cluster
        self.scenario = scenario
    }

    func start() {
        for number in 0..<Self.writeCount {
            cluster.after(UInt64(number * scenario.milliseconds / Self.writeCount)) {
                self.write(Array("w\(number)".utf8))
            }
        }
    }

    private func write(_ key: [UInt8]) {
        let shard = Int(key.withUnsafeBytes { RoutingHash.fnv1($0) } % UInt32(scenario.shardCount)) + 1
        guard let view = cluster.view(of: shard), let primary = view.primary else { return }
        cluster.send(SetRequest(key: key, value: key), from: "judge", to: primary.node, timeoutMilliseconds: 1000) {
            [self] result in
            // The answer may have been under way during a loss.
            guard case .success = result, streamStarts[shard] == view.streamStart else { return }
            writes[shard, default: []].append((key, cluster.instant()))
        }
    }

    /// An operator has declared the node lost, or the node has set its copy aside.
    func giveUp(_ node: String, of shard: Int) { holders[shard]?[node] = nil }

    /// - Parameter wanted: the nodes to which the newest map gives the shard.
    func note(_ shard: Int, _ view: ShardView, wanted: [String]) {
        let now = cluster.instant()
        streamStarts[shard] = view.streamStart
        released[shard, default: []].formUnion(Set(view.replicas.map(\.node)).subtracting(wanted))
        var known = holders[shard] ?? [:]
        if view.gap?.view == view.number {
            let lost = known.filter { !lives($0.value, $0.key) }.keys
            for name in lost { known[name] = nil }
            // With a member's complete disk nothing is lost.
            let until = view.began == view.number ? known.values.map(\.until).max() ?? 0 : .max
            writes[shard]?.removeAll { $0.acknowledged > until }
            // The others set their copies aside.
            known = known.filter { name, _ in view.recovering.contains { $0.node == name } }
        }
        let members = view.recovering.isEmpty ? view.members : []
        for (name, holder) in known {
            known[name]?.until = min(holder.until, now)
            // A node erases its copy when the map's nodes are complete, and when its memory does not suffice.
            let isUnwanted = !wanted.contains(name) || released[shard]?.contains(name) == true
            let isSuperfluous = isUnwanted && !view.former.contains { $0.replica.node == name }
            if isSuperfluous || scenario.memoryLimits[name] != nil { known[name] = nil }
            // R15: a process without a disk that leaves in order to end gives up its copy.
            let isListed = (view.replicas + view.recovering + view.former.map(\.replica)).contains { $0.node == name }
            if holder.disk == nil, !isListed, cluster.processes[name]?.isEnding == true { known[name] = nil }
        }
        for member in members where cluster.processes[member.node]?.number == member.process {
            known[member.node] = Holder(process: member.process, disk: cluster.disks[member.node])
        }
        holders[shard] = known
    }

    /// A node erases the copy of a shard that neither its map nor the view gives to it.
    func note(_ map: ShardMap) {
        for shard in map.shards {
            guard let view = cluster.view(of: shard) else { continue }
            let needed = map.members(of: shard) + (view.replicas + view.former.map(\.replica)).map(\.node)
            holders[shard] = holders[shard]?.filter { needed.contains($0.key) }
            let others = (view.replicas + view.former.map(\.replica)).map(\.node)
            released[shard, default: []].formUnion(Set(others).subtracting(map.members(of: shard)))
        }
    }

    private func lives(_ holder: Holder, _ name: String) -> Bool {
        cluster.processes[name]?.number == holder.process || holder.disk != nil && cluster.disks[name] === holder.disk
    }

    /// Call it when all replicas serve.
    func missingWrites(_ map: ShardMap) -> [String] {
        writes.sorted { $0.key < $1.key }.compactMap { shard, writes in
            guard !writes.isEmpty, let name = map.members(of: shard).first else { return nil }
            let contents = cluster.contents(of: shard, on: name)
            let missing = writes.filter { contents[$0.key] == nil }.map { String(decoding: $0.key, as: UTF8.self) }
            return missing.isEmpty ? nil : "shard \(shard) lacks \(missing), though a node that had them lives"
        }
    }
}

/// The faults and judges of copies in one history.
final class CopyJudges {
    private let sick: SickNode?
    private let person: SimulatedOperator
    private let writes: WriteJudge

    /// Make it before the cluster's first map.
    init(_ scenario: Scenario, _ cluster: SimulatedCluster) {
        let sick = scenario.sickness.map { SickNode($0, scenario, cluster) }
        let writes = WriteJudge(scenario, cluster)
        (self.sick, self.writes, person) = (sick, writes, SimulatedOperator(scenario, cluster))
        cluster.onGivingUp = { writes.giveUp($1, of: $0) }
        cluster.onMap = writes.note
        cluster.onView = { [unowned cluster] shard, old, view in
            writes.note(shard, view, wanted: cluster.map?.members(of: shard) ?? [])
            if let old { sick?.judge(shard, from: old, to: view) }
        }
    }

    func start() {
        sick?.start()
        person.start()
        writes.start()
    }

    func heal() {
        sick?.stop()
        person.heal()
    }

    func failures(_ map: ShardMap, isSettled: Bool) -> [String] {
        (sick?.failures ?? []) + (isSettled ? writes.missingWrites(map) : [])
    }
}
