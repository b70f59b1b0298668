import Foundation
import KVMetadata
import KVNode
import KVStatus
import KVWire
import ShardKVServer
import TestCluster
import Testing

/// For each fault of the network, the first line names the faulty node or both ends of the broken link, and no line
/// advises anything against a healthy node.
@Suite struct NetworkProblemTests {
    private let waits = "shard 1: n1 is waiting for n2 and n3: check the network between them"

    @Test func theManualListsAllKindsInTheirOrder() throws {
        let text = try Repository.text(of: "docs/reference/problems.md")
        let table = text.split(separator: "\n", omittingEmptySubsequences: false).drop { !$0.hasPrefix("| Kind |") }
        let kinds = table.dropFirst(2).prefix { !$0.isEmpty }.map { String($0.split(separator: "`")[1]) }
        #expect(kinds == Problem.Kind.allCases.map(\.rawValue))
    }

    @Test func aNodeIsCutOff() throws {
        var cluster = try ObservedCluster(nodes: 3)
        #expect(cluster.lines == [] && cluster.status.isReady)
        cluster.cut(["n1"], from: ["n2", "n3"])
        cluster.wait("n1", for: ["n2", "n3"])
        #expect(cluster.lines == ["n1 is cut off from n2 and n3: check the network and the firewall of n1", waits])
        #expect(cluster.status.problems[0].nodes == ["n1"])
    }

    @Test func noFailoverIsOverdueThatHasDroppedTheReportingNode() throws {
        var cluster = try ObservedCluster(nodes: 3)
        cluster.cut(["n3"], from: ["n1", "n2"])
        cluster.statuses["n3"]?.problems = [Problem.failoverOverdue([1], from: ["n1", "n2"]).report]
        #expect(cluster.status.problems.map(\.kind).contains(.failoverOverdue))
        cluster.statuses["n1"]?.shards[0].view = 2
        #expect(!cluster.status.problems.map(\.kind).contains(.failoverOverdue))
    }

    @Test func aStartThatWaitsForARebuildIsNoFaultOfTheNetwork() throws {
        var cluster = try ObservedCluster(nodes: 3)
        cluster.block(["n1", "n2"], to: ["n3"])
        cluster.statuses["n3"]?.problems = [Problem.registryFails(at: "n3", "it has lost writes").report]
        #expect(cluster.status.problems.map(\.kind) == [.linkDown, .registryFails])
        for peer in ["n1", "n2"] { cluster.observe(peer, at: "n3") { $0.isReached = false } }
        #expect(cluster.status.problems.map(\.kind) == [.registryFails])
    }

    @Test func aNodeCannotDialOut() throws {
        var cluster = try ObservedCluster(nodes: 3)
        cluster.block(["n3"], to: ["n1", "n2"])
        #expect(cluster.lines == ["n3 cannot reach n1 and n2: check the network and the firewall of n3"])
    }

    @Test(arguments: [true, false]) func aNodeCannotBeDialled(answersTheCommand: Bool) throws {
        var cluster = try ObservedCluster(nodes: 3)
        cluster.block(["n1", "n3"], to: ["n2"])
        if !answersTheCommand { cluster.statuses["n2"] = nil }
        #expect(
            cluster.lines == ["n2 is running, but n1 and n3 cannot reach it: check the network and the firewall of n2"]
        )
    }

    @Test func oneLinkIsCutOneWay() throws {
        for (caller, target) in [("n1", "n2"), ("n3", "n1")] {
            var cluster = try ObservedCluster(nodes: 3)
            cluster.block([caller], to: [target])
            #expect(cluster.lines == ["\(caller) cannot reach \(target): check the network between them"])
        }
    }

    @Test func oneNodeIsTheBridgeBetweenTheOthers() throws {
        var three = try ObservedCluster(nodes: 3)
        three.cut(["n1"], from: ["n3"])
        #expect(three.lines == ["n1 and n3 cannot reach each other: check the network between them"])
        var five = try ObservedCluster(nodes: 5)
        five.cut(["n1", "n2"], from: ["n4", "n5"])
        #expect(five.lines == ["n1", "n2"].map { "\($0) is cut off from n4 and n5: check the network between them" })
    }

    /// Loss, flapping and a throttled link look alike, from either end.
    @Test func theLinksOfANodeAreUnstable() throws {
        var cluster = try ObservedCluster(nodes: 3)
        cluster.observe("n2", at: "n3") { $0.isUnstable = true }
        #expect(
            cluster.lines == [
                "messages between n2 and n3 are late or lost: check the network between them, and their load"
            ]
        )
        cluster.observe("n1", at: "n2") { $0.isUnstable = true }
        #expect(
            cluster.lines == [
                "messages between n2 and the nodes n1 and n3 are late or lost: check the network and the load of n2"
            ]
        )
    }

    @Test(arguments: ["stall", "overload"]) func aBusyNodeExplainsOnlyItsOwnUnstableLinks(kind: String) throws {
        var cluster = try ObservedCluster(nodes: 3)
        cluster.statuses["n2"]?.events = [EventReport(kind: kind, node: "n2", ageMilliseconds: 8000)]
        #expect(cluster.lines == [])
        cluster.observe("n2", at: "n3") { $0.isUnstable = true }
        #expect(cluster.status.problems.map(\.kind) == [.nodeSlow] && cluster.status.problems[0].nodes == ["n2"])
        cluster.observe("n1", at: "n3") { $0.isUnstable = true }
        #expect(cluster.status.problems.map(\.kind) == [.linkUnstable, .nodeSlow])
        cluster.statuses["n2"]?.events[0].ageMilliseconds = 60_000
        #expect(cluster.status.problems.map(\.kind) == [.linkUnstable])
    }

    @Test func onlyACurrentStallExplainsALinkThatIsDown() throws {
        var cluster = try ObservedCluster(nodes: 3)
        cluster.cut(["n1"], from: ["n2", "n3"])
        cluster.wait("n1", for: ["n2", "n3"])
        cluster.statuses["n1"]?.events = [EventReport(kind: "stall", node: "n1", ageMilliseconds: 1000)]
        #expect(cluster.lines.count == 2 && !cluster.lines.contains { $0.contains("network") })
        cluster.statuses["n1"]?.events[0].ageMilliseconds = 8000
        #expect(cluster.status.problems.map(\.kind) == [.linkDown, .shardsWait])
    }

    @Test func aWaitIsCriticalIfNoNodeServesTheShard() throws {
        var cluster = try ObservedCluster(nodes: 2)
        cluster.wait("n1", for: ["n2"])
        #expect(cluster.status.problems.map(\.severity) == [.warning])
        cluster.wait("n2", for: ["n1"])
        #expect(cluster.status.problems.map(\.severity) == [.critical, .critical])
    }

    @Test func aNodeIsPausedOrHasEnded() throws {
        let replace = "replace it: shardkv node replace n2 NEW --address HOST:PORT"
        let summary = "n2 does not answer, and 1 shard lacks a replica"
        var cluster = try ObservedCluster(nodes: 3)
        cluster.silence("n2")
        #expect(
            cluster.lines == [
                "\(summary): check the node's host and network; if the node is permanently lost, \(replace)"
            ]
        )
        cluster.silence("n2", hasEnded: true)
        #expect(cluster.lines == ["\(summary): start it, or \(replace)"])
    }

    /// `/readyz` has only the status of its own node.
    @Test func oneNodeAloneDoesNotBlameTheNetworkForANodeThatHasEnded() throws {
        func lines(hasEnded: Bool) throws -> [String] {
            var cluster = try ObservedCluster(nodes: 3)
            cluster.silence("n2", hasEnded: hasEnded)
            return ClusterStatus(map: cluster.map, nodes: [cluster.status.nodes[0]]).problems.map(\.text)
        }
        let (ended, silent) = (try lines(hasEnded: true), try lines(hasEnded: false))
        #expect(ended == ["n2 has exited, or its port refuses connections: start it, or see shardkv status"])
        #expect(silent == ["n1 cannot reach n2: check the network between them"])
    }

    @Test func onlyTheCommandDoesNotReachANode() throws {
        var cluster = try ObservedCluster(nodes: 3)
        cluster.statuses["n3"] = nil
        #expect(cluster.status.problems.map(\.kind) == [.hiddenFromCaller] && cluster.status.isContradictory)
        #expect(cluster.status.objection(toRecovering: 1, without: "n3") == "n3 is running: n1 hears from it")
    }

    @Test func theCommandIsCutOffTogetherWithOneNode() throws {
        var cluster = try ObservedCluster(nodes: 3)
        for name in ["n2", "n3"] { cluster.silence(name) }
        cluster.wait("n1", for: ["n2", "n3"])
        #expect(cluster.lines[0].hasPrefix("only n1 answers, and does not reach n2 and n3 either;"))
        #expect(!cluster.lines.contains { $0.contains("recover") || $0.contains("replace") })
    }

    @Test func recoverIsAdvisedOnlyIfNoSilentNodeMayRun() throws {
        var cluster = try ObservedCluster(nodes: 3)
        cluster.wait("n1", for: ["n2"])
        cluster.silence("n2", hasEnded: true)
        func isAdvised() -> Bool { cluster.lines.contains { $0.contains("shardkv recover") } }
        #expect(!isAdvised(), "n3 serves the shard")
        #expect(cluster.status.objection(toRecovering: 1, without: "n2") == "shard 1 is served by n3")
        #expect(cluster.status.objection(toRecovering: 1, without: "n3") == "n3 is running and responding")
        cluster.silence("n3")
        #expect(!isAdvised(), "n3 may serve the shard")
        cluster.silence("n3", hasEnded: true)
        #expect(cluster.lines[0].hasSuffix("shardkv recover --without n2"))
        let alone = ClusterStatus(map: cluster.map, nodes: [cluster.status.nodes[0]])
        #expect(!alone.problems.contains { $0.text.contains("recover") }, "only n1 was asked")
    }
}
