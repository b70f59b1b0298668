import KVMetadata
import KVNode
import KVStatus
import KVWire
import ShardKVServer
import Testing

@Suite struct StopVerdictTests {
    @Test func aSingleReplicaNeedsAWorkingDisk() throws {
        var cluster = try ObservedCluster(nodes: 1)
        cluster.setMembers(["n1"])
        #expect(!StopVerdict(node: "n1", in: cluster.status).mayStop)
        cluster.statuses["n1"]?.hasDisk = true
        #expect(StopVerdict(node: "n1", in: cluster.status).mayStop)
        cluster.statuses["n1"]?.problems = [Problem(.diskFails, .critical, "fails", remedy: "").report]
        #expect(!StopVerdict(node: "n1", in: cluster.status).mayStop)
    }

    @Test func onlyTheNodeThatCannotBeDialledMayStop() throws {
        var cluster = try ObservedCluster(nodes: 3)
        cluster.setMembers(["n1", "n2", "n3"])
        for name in ["n1", "n2"] {
            cluster.statuses[name]?.problems = [Problem.cannotConnect(from: name, to: "n3", "no route").report]
        }
        #expect(StopVerdict(node: "n1", in: cluster.status).objections == ["new connections fail between n2 and n3"])
        #expect(StopVerdict(node: "n3", in: cluster.status).mayStop && !cluster.status.isReady)
    }

    @Test func aNodeThatDrainsCannotStandIn() throws {
        var cluster = try ObservedCluster(nodes: 3)
        cluster.setMembers(["n1", "n2", "n3"])
        #expect(StopVerdict(node: "n1", in: cluster.status).text == "n1 may stop\n")
        cluster.statuses["n2"]?.isDraining = true
        #expect(StopVerdict(node: "n1", in: cluster.status).text.hasSuffix("because n2 cannot take over yet\n"))
    }
}
