import KVCore
import KVMembership
import KVMetadata
import KVNode
import KVWire
import Simulation
import TestTiers
import Testing

/// R9 and S5: a new member has the shard's committed state, whatever has happened during its copy.
@Suite(.slow) struct OutdatedCopyStoryTests {
    private let keys = (1...12).map { "k\($0)" }

    /// n3 has lost its disk, and has copied half of the shard again. Its next page is held back.
    private func halfCopiedShard(without rule: Ablation?) throws -> Story {
        let story = try Story(["n1", "n2", "n3"], without: rule) { ($0.hasDisks, $0.maxCopyPageBytes) = (true, 1) }
        let cluster = story.cluster
        for key in keys { #expect(cluster.set(key, "old", on: "n1") == "done") }
        cluster.crash("n3")
        cluster.replaceDisk("n3")
        cluster.start("n3")
        #expect(cluster.run(atMost: 10_000) { cluster.copiedRecords >= keys.count / 2 }, story.log)
        cluster.network.holds = { $0.method == .getShardContents && $0.link.from == "n3" }
        cluster.run(milliseconds: 20)
        return story
    }

    /// Lets n3 finish its copy, and returns whether it then has the same records as n1.
    private func finishCopy(_ story: Story) -> Bool {
        let cluster = story.cluster
        cluster.release()
        cluster.resume("n3")
        #expect(cluster.run(atMost: 20_000) { cluster.isSettled(story.map) }, story.log)
        return cluster.contents(of: 1, on: "n3") == cluster.contents(of: 1, on: "n1")
    }

    @Test(arguments: [nil, Ablation.resumedPurge])
    func resumedCopyRemovesKeysWhoseTombstonesWerePurged(without rule: Ablation?) throws {
        let story = try halfCopiedShard(without: rule)
        let cluster = story.cluster
        cluster.hang("n3")
        #expect(cluster.run(atMost: 5000) { cluster.view(of: 1)?.joining == [] }, story.log)
        for key in keys { #expect(cluster.delete(key, on: "n1") == "done") }
        cluster.run(milliseconds: 80_000)
        #expect(finishCopy(story) == (rule == nil), story.log)
    }

    @Test(arguments: [nil, Ablation.resumedLog])
    func resumedCopyRemovesWritesThatARecoveryDiscarded(without rule: Ablation?) throws {
        let story = try halfCopiedShard(without: rule)
        let cluster = story.cluster
        cluster.hungDisks = ["n1", "n2"]
        story.ask(story.request("unflushed", "value"), "n1")
        cluster.run(milliseconds: 300)
        cluster.cutPower(["n1", "n2"], duringFlush: false)
        cluster.hungDisks = []
        let logStart = cluster.view(of: 1)?.logStart
        for name in ["n1", "n2"] { cluster.start(name) }
        #expect(cluster.run(atMost: 20_000) { cluster.view(of: 1)?.logStart != logStart }, story.log)
        #expect(finishCopy(story) == (rule == nil), story.log)
    }

    @Test(arguments: [nil, Ablation.callPages])
    func newMemberHasEveryPageOfTheDeduplicationTable(without rule: Ablation?) throws {
        var scenario = Scenario(try Trace("seed=4 until=0 resumedCopy smallCallPages"))
        scenario.ablations = rule.map { [$0] } ?? []
        let symptoms = SimulatedHistory(scenario).run().findings.map(\.symptom)
        #expect(symptoms == (rule == nil ? [] : [.missingCall]))
    }

    /// n1 is dropped with a Set that nobody else has. While it rejoins, it receives a renewal of the committed value,
    /// which leaves its own value unchanged. A second failover discards that renewal too.
    @Test func uncommittedValueDoesNotSurviveTwoLostTails() throws {
        let story = try Story(["n1", "n2", "n3", "n4"])
        let cluster = story.cluster
        func lastEntry(on name: String) -> Version? { cluster.processes[name]?.node.observedReplica(of: 1).last }
        #expect(cluster.set("key", "committed", ttlMilliseconds: 600_000, on: "n1") == "done")
        cluster.network.holds = { $0.isAppendEntries && $0.link.from == "n1" }
        story.ask(story.request("key", "uncommitted"), "n1")
        cluster.hang("n1")
        story.waitForMembers(["n2", "n3", "n4"])
        cluster.run(milliseconds: 3000)

        cluster.network.holds = { $0.isAppendEntries && $0.link.from == "n2" && $0.link.to != "n1" }
        story.ask(TouchRequest(key: Array("key".utf8), ttlMilliseconds: 900_000), "n2")
        cluster.resume("n1")
        #expect(cluster.run(atMost: 2000) { lastEntry(on: "n1") == lastEntry(on: "n2") }, story.log)
        cluster.hang("n1")
        cluster.crash("n2")
        story.waitForMembers(["n3", "n4"])
        #expect(cluster.run(atMost: 5000) { cluster.view(of: 1)?.joining == [] }, story.log)
        cluster.run(milliseconds: 3000)

        cluster.resume("n1")
        story.waitForMembers(["n3", "n4", "n1"])
        cluster.run(milliseconds: 2000)
        #expect(cluster.get("key", on: "n1") == "committed", story.log)
    }
}
