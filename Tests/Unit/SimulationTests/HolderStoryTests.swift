import KVCore
import KVMembership
import KVMetadata
import KVNode
import KVShardMap
import KVStatus
import KVWire
import Simulation
import TestTiers
import Testing

/// R7, R10, R18: any two of its last members recover a durable shard, and only an operator accepts a loss.
@Suite(.slow) struct HolderStoryTests {
    private static let all = ["n1", "n2", "n3"]
    private var all: [String] { Self.all }

    /// The shard has acknowledged a write of "key", which the disk of `lagging` lacks.
    private func story(lagging: Set<String> = [], without rule: Ablation? = nil) throws -> Story {
        let story = try Story(all, without: rule) {
            $0.hasDisks = true
            $0.unaskedCheckpoints = []
            // The wait for a second voucher would hide that the silent node is no holder.
            if rule == .holders { $0.ablations.insert(.secondVoucher) }
        }
        story.cluster.hungDisks = lagging
        #expect(story.cluster.set("key", "precious", on: "n1") == "done", story.log)
        return story
    }

    private func crashAll(replacing lost: [String] = [], thenStart names: [String], _ story: Story) {
        for name in all { story.cluster.crash(name, isDark: true) }
        for name in lost { story.cluster.replaceDisk(name) }
        story.cluster.hungDisks = []
        for name in names { story.cluster.start(name) }
    }

    /// Returns what a Get finds once these nodes are the members, or "waits" if they do not get there in time.
    private func outcome(on names: [String], within milliseconds: UInt64 = 5000, _ story: Story) -> String {
        let (cluster, before) = (story.cluster, story.view)
        let resumes = cluster.run(atMost: milliseconds) { story.view > before && Set(story.members) == Set(names) }
        guard resumes else { return "waits" }
        cluster.run(milliseconds: 500)
        return cluster.get("key", on: names[0])
    }

    @Test(arguments: all, all) func anyOneDiskMayLagAndAnyOneMayBeLost(lagging: String, lost: String) throws {
        let story = try story(lagging: [lagging])
        crashAll(replacing: [lost], thenStart: all, story)
        #expect(outcome(on: all, story) == "precious", story.log)
        #expect(story.cluster.view(of: 1)?.loss == nil && story.cluster.view(of: 1)?.gaps == [])
    }

    /// n3 stops first, so only n1 and n2 can confirm each other's disks.
    @Test(arguments: all, [false, true]) func theLastTwoMembersResumeAfterStopsInTurn(absent: String, isClean: Bool)
        throws
    {
        let story = try story()
        let (cluster, present) = (story.cluster, all.filter { $0 != absent })
        for name in all.reversed() {
            if isClean { cluster.exit(name) } else { cluster.cutPower([name]) }
            cluster.run(milliseconds: 3000)
            if name == "n3" { #expect(cluster.set("key", "newer", on: "n1") == "done", story.log) }
        }
        let start = cluster.view(of: 1)?.logStart
        for name in present { cluster.start(name) }
        if absent != "n3" {
            // n1 has gone on alone after n2 had stopped, so its disk shows that it is current.
            let isAwaited = absent == "n1"
            #expect(outcome(on: present, within: 40_000, story) == (isAwaited ? "waits" : "newer"), story.log)
            if isAwaited { _ = cluster.recover(1, without: absent, on: present[0]) }
        }
        #expect(
            cluster.run(atMost: 40_000) {
                Set(story.members) == Set(present) && cluster.view(of: 1)?.logStart != start
            },
            story.log
        )
        cluster.run(milliseconds: 500)
        #expect(cluster.get("key", on: present[0]) == "newer", story.log)
        #expect(cluster.set("key", "newest", on: present[0]) == "done" && cluster.view(of: 1)?.loss == nil, story.log)
    }

    @Test(arguments: [nil, Ablation.missingHolders]) func oneDiskOfThreeProvesNothing(without rule: Ablation?) throws {
        let story = try story(lagging: ["n3"], without: rule)
        crashAll(replacing: ["n1", "n2"], thenStart: all, story)
        #expect(outcome(on: all, story) == (rule == nil ? "waits" : "nothing"), story.log)
    }

    /// n3 is dropped while the write is only on its disk and on that of n1.
    @Test(arguments: [nil, Ablation.holders]) func aDroppedMemberCountsUntilACommit(without rule: Ablation?) throws {
        let story = try story(lagging: ["n2"], without: rule)
        story.cluster.crash("n3")
        story.waitForMembers(["n1", "n2"])
        crashAll(replacing: ["n1"], thenStart: ["n1", "n2"], story)
        #expect(outcome(on: ["n1", "n2"], within: 35_000, story) == (rule == nil ? "waits" : "nothing"), story.log)
        story.cluster.start("n3")
        #expect(outcome(on: all, story) == (rule == nil ? "precious" : "nothing"), story.log)
    }

    /// n3 is away during a write, and the other two disks get a flipped bit each.
    @Test func onlyAnOperatorRollsAShardBack() throws {
        let story = try story()
        let cluster = story.cluster
        cluster.run(milliseconds: 100)
        cluster.exit("n3")
        story.waitForMembers(["n1", "n2"])
        for value in ["replaced", "newer", "newest"] { #expect(cluster.set("key", value, on: "n1") == "done") }
        crashAll(thenStart: [], story)
        for name in ["n1", "n2"] { try cluster.damage("replaced", on: name) }
        for name in all { cluster.start(name) }
        #expect(outcome(on: all, within: 35_000, story) == "waits", story.log)
        let problem = cluster.processes["n3"]?.node.problems.first { $0.kind == .disksMissing }
        #expect(problem?.nodes == ["n1", "n2"] && problem?.remedy.contains("recover --without-disks") == true)

        let said = cluster.recover(1, without: "", on: "n3")
        #expect(said.contains("OLDER ones, from the copy of n3") && said.contains("n1 and n2 has newer"), "\(said)")
        #expect(outcome(on: all, story) == "precious" && cluster.view(of: 1)?.loss?.kind == .olderCopy, story.log)
        #expect(try cluster.keysQuarantined(on: "n1") == ["key"])
    }

    /// n3 has dropped the others, and reaches the registry until just before they resume without it.
    @Test(arguments: [nil, Ablation.registryLease, .winnerPause])
    func aLoneMemberThatIsLeftOutAnswersNothingStale(without rule: Ablation?) throws {
        let story = try story(without: rule)
        let cluster = story.cluster
        cluster.run(milliseconds: 500)
        cluster.cutPower(["n1", "n2"])
        story.waitForMembers(["n3"])
        for name in ["n1", "n2"] {
            for link in [Link(name, "n3"), Link("n3", name)] { cluster.cut(link, holds: false) }
            cluster.start(name)
        }
        cluster.run(milliseconds: 29_500)
        #expect(story.peek("key", on: "n3") == "precious", story.log)
        cluster.registry.cutOff = ["n3"]
        story.waitForMembers(["n1", "n2"])
        #expect(cluster.set("key", "new", on: "n1") == "done", story.log)
        #expect(story.peek("key", on: "n3") == (rule == nil ? nil : "precious"), story.log)
    }

    /// Of five members, four have each write. With two replicas nobody confirms the disk that returns.
    @Test(arguments: [(1, 1, true), (2, 1, false), (5, 2, true), (5, 1, false)])
    func otherNumbersOfReplicas(count: Int, returning: Int, resumes: Bool) throws {
        let names = (1...count).map { "n\($0)" }
        let present = Array(names.prefix(returning))
        let story = try Story(names) { $0.hasDisks = true }
        #expect(story.cluster.set("key", "precious", on: "n1") == "done", story.log)
        story.cluster.cutPower(names)
        present.forEach(story.cluster.start)
        #expect(outcome(on: present, within: 35_000, story) == (resumes ? "precious" : "waits"), story.log)
        if !resumes {
            names.dropFirst(returning).forEach(story.cluster.start)
            #expect(outcome(on: names, story) == "precious", story.log)
        }
        #expect(story.cluster.set("key", "new", on: "n1") == "done" && story.cluster.view(of: 1)?.loss == nil)
    }
}
