import KVMembership
import KVNode
import KVShardMap
import KVStatus
import Simulation
import Testing

/// Two shards on three nodes whose disks get flipped bits.
@Suite struct DamageStoryTests {
    private let names = ["n1", "n2", "n3"]
    private let cluster: SimulatedCluster
    private let map: ShardMap
    /// One key of each shard.
    private let keys = [1, 2].map { shard in
        (0..<99).map { "k\($0)" }.first {
            Array($0.utf8).withUnsafeBytes(KeyRouting(shardCount: 2).shard(of:)) == shard
        }!
    }

    init() throws {
        (cluster, map) = try makeCluster([names, names]) { ($0.hasDisks, $0.unaskedCheckpoints) = (true, []) }
        for key in keys { #expect(cluster.set(key, "value of \(key)", on: "n1") == "done") }
        cluster.run(milliseconds: 1000)
    }

    private func expectAllAfterAPowerCut() {
        cluster.cutPower(names)
        for name in names { cluster.start(name) }
        #expect(cluster.run(atMost: 20_000) { cluster.isSettled(map) })
        for key in keys { #expect(cluster.get(key, on: "n1") == "value of \(key)") }
        #expect(!cluster.reports.contains { if case .lost = $0.event { true } else { false } })
    }

    @Test func twoDisksWithDifferentDamagedShardsLoseNothing() throws {
        cluster.exit("n3")
        cluster.run(milliseconds: 5000)
        for (key, name) in zip(keys, names) {
            #expect(cluster.set(key, "replaced \(key)", on: "n1") == "done")
            #expect(cluster.set(key, "value of \(key)", on: "n1") == "done")
            try cluster.damage("replaced \(key)", on: name)
        }
        expectAllAfterAPowerCut()
    }

    @Test func runningNodesRepairTheirDisksAndStayMembers() throws {
        cluster.run(milliseconds: 5000)
        let view = cluster.view(of: 1)
        for name in names { try cluster.damage("value of \(keys[0])", on: name) }
        cluster.run(milliseconds: 15_000)
        #expect(cluster.view(of: 1) == view)
        for process in cluster.processes.values {
            #expect(process.node.problems.contains { $0.kind == .diskDamaged && $0.severity == .notice })
        }
        expectAllAfterAPowerCut()
    }
}
