internal import KVCore
internal import KVHistory
internal import KVMembership
internal import KVMetadata
internal import KVNode
internal import KVShardMap
internal import KVWire

/// Gives a node of a healthy cluster an empty disk, and stalls it after each quarter of the records that it copies.
/// Keys are written and deleted meanwhile. The copy must end although the stalls do not.
struct CopyChecker {
    let probe: Probe
    let checkers: Checkers

    private var cluster: SimulatedCluster { probe.cluster }
    private var lease: UInt64 { cluster.times.lease }

    /// - Returns: whether a node has copied its shards.
    func check(_ map: ShardMap) -> Bool {
        let name = probe.anyNode()
        // The planner has no spare node to which it could move the shards instead.
        guard cluster.isSettled(map), map.shards.allSatisfy({ map.members(of: $0).count == cluster.processes.count }),
            cluster.processes.count >= 3, case let records = recordCount(beside: name), records >= 40
        else { return false }
        checkers.verdict.count(.copies)
        let pageBytes = exchange(&cluster.maxCopyPageBytes, with: 1)
        cluster.pageMilliseconds = 5...10
        defer { (cluster.maxCopyPageBytes, cluster.pageMilliseconds) = (pageBytes, nil) }
        restartEmpty(name)

        let before = cluster.copiedRecords
        // Each stall costs the pages in flight, and three writes.
        let allowed = 2 * records + 8 * map.numShards
        var copied: Int { cluster.copiedRecords - before }
        var stalls = 0
        while copied <= allowed {
            let next = copied + records / 4 + map.numShards
            guard cluster.run(atMost: 200 * lease, until: { isDone(name, map) || copied >= next }) else { break }
            if isDone(name, map) { return true }
            stalls += 1
            stall(name, number: stalls)
        }
        let text = "after \(stalls) stalls \(name) has received \(copied) records for its \(records), and is no member"
        checkers.verdict.report(.endlessCopy, text)
        _ = cluster.run(atMost: 200 * lease) { isDone(name, map) }
        return false
    }

    /// The most records that a source has. The node itself may have removed its tombstones for lack of memory.
    private func recordCount(beside name: String) -> Int {
        cluster.processes.filter { $0.key != name }
            .map { $0.value.node.status(now: .zero).shards.reduce(0) { $0 + Int($1.keys + $1.tombstones) } }.max() ?? 0
    }

    private func isDone(_ name: String, _ map: ShardMap) -> Bool {
        map.shards.allSatisfy { cluster.runningMembers(of: $0).contains(name) } && cluster.isSettled(map)
    }

    private func restartEmpty(_ name: String) {
        cluster.crash(name)
        checkers.ledger.noteHarm(toDiskOf: name)
        cluster.replaceDisk(name)
        cluster.start(name)
    }

    private func stall(_ name: String, number: Int) {
        let other = cluster.processes.keys.filter { $0 != name }.min()!
        func key(_ number: Int) -> [UInt8] { Array("stall\(number)".utf8) }
        cluster.hang(name)
        _ = probe.start(SetRequest(key: key(0), value: key(number)), at: other)
        cluster.run(milliseconds: 2 * lease)
        _ = probe.start(SetRequest(key: key(number), value: [1]), at: other)
        _ = probe.start(DeleteRequest(key: key(number - 1)), at: other)
        cluster.run(milliseconds: lease / 2)
        cluster.resume(name)
    }
}
