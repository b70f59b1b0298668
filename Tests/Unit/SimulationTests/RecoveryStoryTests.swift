import KVCore
import KVMembership
import KVMetadata
import KVNode
import KVRegistry
import KVShardMap
import KVStatus
import KVWire
import Simulation
import TestTiers
import Testing

/// R10, R18: three replicas with disks lose their power, and not all of them come back.
@Suite(.slow) struct RecoveryStoryTests {
    private let all = ["n1", "n2", "n3"]

    private func story(isDurable: Bool = true, without rule: Ablation? = nil) throws -> Story {
        try Story(all, without: rule) {
            $0.hasDisks = true
            $0.isLevelLowered = !isDurable
        }
    }

    private func set(_ key: String, _ story: Story) {
        let request = SetRequest(key: Array(key.utf8), value: Array("value".utf8))
        #expect(story.cluster.write(request, on: "n1") == "done", story.log)
    }

    /// What the disks have not flushed is gone.
    private func crashAll(thenStart names: [String], _ story: Story) {
        for name in all { story.cluster.crash(name, isDark: true) }
        (story.cluster.hungDisks, story.cluster.flushesUnasked) = ([], true)
        for name in names { story.cluster.start(name) }
    }

    private func problems(_ story: Story) -> [Problem] { story.cluster.processes["n1"]?.node.problems ?? [] }

    // MARK: Two of three

    /// n3 is switched off, or runs on behind a partition.
    @Test(arguments: [false, true]) func aDurableShardGoesOnWithoutTheThirdNode(isCutOff: Bool) throws {
        let story = try story()
        let cluster = story.cluster
        set("key", story)
        if isCutOff { story.isolate("n3") }
        cluster.cutPower(isCutOff ? ["n1", "n2"] : all)
        for name in ["n1", "n2"] { cluster.start(name) }
        cluster.run(milliseconds: 29_000)
        #expect(cluster.get("key", on: "n1").hasPrefix("UNAVAILABLE"), story.log)
        #expect(problems(story).contains { $0.summary.hasPrefix("waiting 30 s for n3") }, story.log)
        story.waitForMembers(["n1", "n2"])
        #expect(cluster.get("key", on: "n2") == "value" && cluster.view(of: 1)?.loss == nil, story.log)
        #expect(cluster.set("key", "new", on: "n1") == "done" && story.peek("key", on: "n3") == nil, story.log)
    }

    /// Only n3 has flushed the write.
    @Test(arguments: [nil, Ablation.absentMembers]) func aLoggedShardWaitsForAll(without rule: Ablation?) throws {
        let story = try story(isDurable: false, without: rule)
        story.cluster.hungDisks = ["n1", "n2"]
        set("key", story)
        story.cluster.run(milliseconds: 500)
        crashAll(thenStart: ["n1", "n2"], story)
        story.cluster.run(milliseconds: 40_000)
        story.restart(["n3"])
        #expect(story.cluster.get("key", on: "n1") == (rule == nil ? "value" : "nothing"), story.log)
    }

    /// n3 reaches the registry, drops the others, and goes on answering reads.
    @Test func aLoggedLoneMemberIsAlwaysAwaited() throws {
        let story = try story(isDurable: false)
        let cluster = story.cluster
        set("key", story)
        cluster.cutPower(["n1", "n2"])
        story.waitForMembers(["n3"])
        story.isolate("n3")
        for name in ["n1", "n2"] {
            for link in [Link(name, "n3"), Link("n3", name)] { cluster.cut(link, holds: false) }
            cluster.start(name)
        }
        cluster.run(milliseconds: 60_000)
        #expect(story.members == ["n3"] && story.peek("key", on: "n3") == "value", story.log)
        #expect(problems(story).contains { $0.kind == .shardsWait && $0.nodes == ["n1", "n3"] }, story.log)
    }

    // MARK: Former replicas

    /// R9: without disks, a catch-up mixes a node's only copy. A join that hangs does not keep the other out for good.
    @Test(arguments: [nil, Ablation.spareCopy]) func oneCopyInMemoryStaysExact(without rule: Ablation?) throws {
        let story = try Story(all, without: rule)
        let cluster = story.cluster
        set("key", story)
        for name in ["n2", "n3"] { cluster.hang(name) }
        story.waitForMembers(["n1"])
        story.hold(.getShardContents)
        for name in ["n2", "n3"] { cluster.resume(name) }
        cluster.run(milliseconds: 8000)
        #expect(cluster.view(of: 1)?.joining.count == (rule == nil ? 1 : 2), story.log)
        #expect(cluster.run(atMost: 40_000) { cluster.view(of: 1)?.joining.count == 2 }, story.log)
    }

    /// The last member's disk has long been stuck, and the replicas that it has dropped still run.
    @Test(arguments: [nil, Ablation.formerReplicas]) func anOldDiskWaitsForFormerReplicas(without rule: Ablation?)
        throws
    {
        let story = try story(isDurable: false, without: rule)
        let cluster = story.cluster
        cluster.hungDisks = ["n1"]
        set("key", story)
        for name in ["n2", "n3"] { cluster.hang(name) }
        story.waitForMembers(["n1"])
        cluster.crash("n1")
        cluster.hungDisks = []
        cluster.start("n1")
        // That is longer than the wait for their leases (P5).
        cluster.run(milliseconds: 4000)
        for name in ["n2", "n3"] { cluster.resume(name) }
        story.restart([])
        #expect(cluster.get("key", on: "n1") == (rule == nil ? "value" : "nothing"), story.log)
    }

    /// n3 left before a write whose two machines are then lost.
    @Test(arguments: [nil, Ablation.lastWritable]) func anEarlyCopyVouchesForNothing(without rule: Ablation?) throws {
        let story = try story(without: rule)
        let cluster = story.cluster
        cluster.exit("n3")
        story.waitForMembers(["n1", "n2"])
        set("key", story)
        crashAll(thenStart: ["n3"], story)
        cluster.run(milliseconds: 3000)
        for name in ["n1", "n2"] { _ = cluster.recover(1, without: name, on: "n3") }
        story.waitForMembers(["n3"])
        #expect(cluster.view(of: 1)?.loss?.kind == (rule == nil ? .olderCopy : nil), story.log)
    }

    // MARK: A level that release 0.3.0 has lowered

    /// n1 and n3 stand for nodes of 0.3.0. Only n2 knows no lower level.
    private func mixedStory(without rule: Ablation? = nil) throws -> Story {
        let story = try story(isDurable: false, without: rule)
        story.cluster.exit("n2")
        story.waitForMembers(["n1", "n3"])
        story.cluster.isLevelLowered = false
        story.cluster.start("n2")
        story.waitForMembers(all)
        story.cluster.run(milliseconds: 2000)
        return story
    }

    /// The disks have not flushed a write when n2 becomes the primary, and makes the view durable.
    @Test(arguments: [nil, Ablation.raisedLevel]) func aRaisedLevelCountsWhenAllHaveFlushed(without rule: Ablation?)
        throws
    {
        let story = try mixedStory(without: rule)
        let cluster = story.cluster
        cluster.hungDisks = Set(all)
        set("key", story)
        cluster.publish(try makeMap([["n2", "n1", "n3"]]))
        #expect(cluster.run(atMost: 10_000) { cluster.view(of: 1)?.isDurable == true }, story.log)
        crashAll(thenStart: all, story)
        cluster.publish(story.map)
        story.restart([])
        #expect(cluster.get("key", on: "n1") == "nothing", story.log)
        #expect(cluster.view(of: 1)?.loss?.kind == (rule == nil ? .recentWrites : nil), story.log)
        #expect(cluster.run(atMost: 2000) { cluster.view(of: 1)?.durableCopies == 2 }, story.log)
    }

    @Test func aLossOfLoggedWritesIsReportedUntilItIsAcknowledged() throws {
        let story = try story(isDurable: false)
        let cluster = story.cluster
        set("first", story)
        cluster.run(milliseconds: 500)
        cluster.flushesUnasked = false
        set("second", story)
        crashAll(thenStart: all, story)
        story.restart([])
        #expect(["first", "second"].map { cluster.get($0, on: "n1") } == ["value", "nothing"], story.log)
        let loss = try #require(cluster.view(of: 1)?.loss, story.log)
        story.restart(["n1"])
        #expect(problems(story).map(\.kind).contains(.recordsLost), story.log)
        for view in [loss.view - 1, loss.view] {
            let request = RecoverRequest(shard: 1, isConfirmed: true, acknowledgedView: view)
            for name in all { cluster.send(request, from: name, to: name, timeoutMilliseconds: 1000) { _ in } }
            cluster.run(milliseconds: 500)
            #expect(problems(story).map(\.kind).contains(.recordsLost) == (view < loss.view), story.log)
        }
    }

    // MARK: The registry

    @Test func aViewThatCannotBeReadIsReportedAndNotReplaced() throws {
        let story = try story()
        let cluster = story.cluster
        let entry = try #require(cluster.registry.table.entries(since: 0).first { $0.key == "shard/1" })
        let newer = String(decoding: entry.value, as: UTF8.self).replacing(#""format":1"#, with: #""format":2"#)
        _ = cluster.registry.table.replace([
            RegistryChange(key: entry.key, expected: entry.revision, value: Array(newer.utf8))
        ])
        let revision = cluster.registry.table.revision
        cluster.tellNodes()
        cluster.crash("n3")
        cluster.run(milliseconds: 5000)
        #expect(problems(story).contains { $0.summary.contains("shard/1 cannot be read: it has format 2") }, story.log)
        #expect(cluster.registry.table.revision == revision && story.peek("key", on: "n2") == nil, story.log)
    }
}
