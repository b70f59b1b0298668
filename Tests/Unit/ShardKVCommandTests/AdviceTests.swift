import KVMetadata
import KVNode
import KVShardMap
import KVStatus
import ShardKVServer
import Testing

/// No remedy of `shardkv status` contradicts another one.
@Suite struct AdviceTests {
    private func advisesChange(_ cluster: ObservedCluster) -> Bool {
        cluster.status.problems.contains { $0.remedy.contains("replace") || $0.remedy.contains("remove") }
    }

    private func plannerNotes(silent node: String) -> [ProblemReport] {
        [Problem(.plannerWaits, .notice, nodes: [node], "waits", remedy: "run shardkv node remove \(node)").report]
    }

    @Test func aPlannedClusterGetsNoCommandForMapFilesBeforeItsPlannerHasANote() throws {
        var cluster = try ObservedCluster(nodes: 3)
        cluster.silence("n2", hasEnded: true)
        cluster.statuses["n1"]?.isPlanned = true
        #expect(
            cluster.status.problems.map(\.remedy) == [
                "start it, or see whether the planner can replace it: shardkv plan"
            ]
        )
    }

    @Test func noNodeIsReplacedWhileTheRegistryFails() throws {
        var cluster = try ObservedCluster(nodes: 3)
        cluster.silence("n2", hasEnded: true)
        cluster.statuses["n3"]?.problems = plannerNotes(silent: "n2")
        #expect(advisesChange(cluster))
        cluster.statuses["n1"]?.problems = [Problem.registryFails(at: "n1", "no answer").report]
        #expect(!advisesChange(cluster))
    }

    @Test func aNodeForWhichShardsWaitIsNotReplaced() throws {
        var cluster = try ObservedCluster(nodes: 2)
        cluster.silence("n2", hasEnded: true)
        #expect(advisesChange(cluster))
        cluster.wait("n1", for: ["n2"])
        cluster.statuses["n1"]?.problems += plannerNotes(silent: "n2")
        #expect(!advisesChange(cluster) && cluster.lines[0].hasSuffix("shardkv recover --without n2"))
    }

    @Test func theHolderOfTheLastCopyIsNotReplaced() throws {
        var cluster = try ObservedCluster(nodes: 2)
        cluster.statuses["n1"]?.problems = [
            Problem(.nodeSlow, .warning, nodes: ["n1"], "slow", remedy: "replace it").report
        ]
        #expect(advisesChange(cluster))
        cluster.setMembers(["n1"])
        #expect(!advisesChange(cluster) && cluster.lines.contains { $0.contains("do not stop n1") })
    }

    @Test func theNetworkIsNotBlamedForANodeThatHasExited() throws {
        var cluster = try ObservedCluster(nodes: 3)
        cluster.silence("n2", hasEnded: true)
        cluster.wait("n1", for: ["n2"])
        #expect(cluster.lines.last == "shard 1: n1 is waiting for n2: start n2")
    }
}
