import KVMembership
import KVMetadata
import KVNode
import KVShardMap
import KVWire
import Simulation
import TestTiers
import Testing

/// The rules P1 to P6: the view changes first, and the wait for the dropped replica's lease follows.
@Suite(.slow) struct FailoverStoryTests {
    private static let three = ["n1", "n2", "n3"]

    private func story(
        _ owners: [String] = Self.three,
        others: [String] = [],
        without rule: Ablation? = nil,
        _ configure: (SimulatedCluster) -> Void = { _ in }
    ) throws -> Story {
        let story = try Story(owners, others: others, without: rule, configure)
        #expect(story.cluster.set("key", "old", on: "n1") == "done")
        story.cluster.run(milliseconds: 4000)
        return story
    }

    /// The others' connections to a node are refused. It keeps running, and is cut off as soon as it is dropped.
    private func dropWrongly(_ name: String, in story: Story, isolates: Bool = true) {
        story.cluster.registry.cutOff = [name]
        story.cluster.network.refused = Set(story.members.filter { $0 != name }.map { Link($0, name) })
        #expect(story.cluster.run(atMost: 3000) { !story.members.contains(name) }, story.log)
        if isolates { story.isolate(name) }
    }

    /// Whether the node answers with the old value after a new one was acknowledged.
    private func isStale(_ name: String, in story: Story) -> Bool {
        story.cluster.run(milliseconds: 10)
        #expect(story.cluster.setOnNewConnection("key", "new", on: "n1") == "done", story.log)
        return story.peek("key", on: name) == "old"
    }

    /// The node's last grant from `grantor` is no longer fresh.
    private func withholdGrants(of grantor: String, from name: String, in story: Story) {
        story.cluster.network.holds = { $0.method == .heartbeat && !$0.isAnswer && $0.link == Link(name, grantor) }
        story.cluster.run(milliseconds: 400)
    }

    // MARK: No stale read

    /// P1: n3 hears nothing but the answers to its heartbeats.
    @Test(arguments: [nil, Ablation.grantViews]) func aGrantTellsOfTheDrop(without rule: Ablation?) throws {
        let story = try story(without: rule)
        dropWrongly("n3", in: story, isolates: false)
        #expect(isStale("n3", in: story) == (rule != nil), story.log)
    }

    /// P2, P3: only the primary's grant is still fresh.
    @Test(arguments: [nil, Ablation.primaryWait, .freshGrants]) func thePrimaryWaits(without rule: Ablation?) throws {
        let story = try story(without: rule)
        withholdGrants(of: "n2", from: "n3", in: story)
        dropWrongly("n3", in: story)
        #expect(isStale("n3", in: story) == (rule != nil), story.log)
    }

    /// P3: only the follower's grant is still fresh.
    @Test(arguments: [nil, Ablation.followerWait]) func aFollowerWaits(without rule: Ablation?) throws {
        let story = try story(without: rule)
        withholdGrants(of: "n1", from: "n3", in: story)
        dropWrongly("n3", in: story)
        #expect(isStale("n3", in: story) == (rule != nil), story.log)
        #expect(story.members == ["n1", "n2"])
    }

    /// P3: n4 joins right after the drop.
    @Test(arguments: [nil, Ablation.lastingWait]) func theWaitOutlastsFurtherViews(without rule: Ablation?) throws {
        let story = try story(others: ["n4"], without: rule)
        dropWrongly("n3", in: story)
        story.cluster.publish(try makeMap([["n1", "n2", "n4"]]))
        story.waitForJoining("n4")
        #expect(isStale("n3", in: story) == (rule != nil), story.log)
    }

    /// P2, P3: n2 needs no fresh grant, because n1 is its only grantor.
    @Test(arguments: [nil, Ablation.loneWait, .validGrants]) func aLoneMemberWaitsLonger(without rule: Ablation?) throws
    {
        let story = try story(["n1", "n2"], without: rule)
        dropWrongly("n2", in: story)
        #expect(isStale("n2", in: story) == (rule != nil), story.log)
    }

    /// P4: n3 never learns that its proposal was written.
    @Test(arguments: [nil, Ablation.resignation]) func aReplicaThatLeavesHasNoLease(without rule: Ablation?) throws {
        let story = try story(without: rule)
        let cluster = story.cluster
        cluster.registry.lossProbability = 1
        cluster.registry.delayMilliseconds = 5...5
        cluster.processes["n3"]?.node.beginDraining()
        #expect(cluster.run(atMost: 3000) { !story.members.contains("n3") }, story.log)
        story.isolate("n3")
        let leftAt = cluster.now
        #expect(isStale("n3", in: story) == (rule != nil), story.log)
        #expect(cluster.now < leftAt + 50, "nobody waits for it")
    }

    /// P5: n1 has restarted, and so has forgotten its grant to n2.
    @Test(arguments: [nil, Ablation.recoveryWait]) func aRecoveryWaitsForLeases(without rule: Ablation?) throws {
        let story = try story(["n1", "n2"], without: rule)
        let cluster = story.cluster
        let view = story.view
        story.isolate("n2")
        cluster.crash("n1")
        cluster.start("n1")
        cluster.run(milliseconds: 560)
        _ = cluster.recover(1, without: "n2", on: "n1")
        #expect(cluster.run(atMost: 5000) { story.view > view }, story.log)
        #expect(isStale("n2", in: story) == (rule != nil), story.log)
    }

    // MARK: Short pauses, and no wrong drops

    /// P6: only n1's connections are refused, and only for a moment.
    @Test(arguments: [nil, Ablation.agreement]) func oneAccusationDropsNobody(without rule: Ablation?) throws {
        let story = try story(without: rule)
        story.cluster.network.refused = [Link("n1", "n3")]
        story.cluster.run(milliseconds: 300)
        #expect(story.members.contains("n3") == (rule == nil), story.log)
    }

    /// P2, P6
    @Test(arguments: ["n1", "n3"], [false, true]) func readsGoOnWhileOneNodeFails(victim: String, isSilent: Bool) throws
    {
        let story = try story()
        let cluster = story.cluster
        let survivors = Self.three.filter { $0 != victim }
        let failedAt = cluster.now
        cluster.crash(victim, isDark: isSilent)
        let write = story.ask(story.request("other", "value"), survivors[0])
        while write.response == nil {
            for name in survivors { try #require(story.peek("key", on: name) == "old", story.log) }
            try #require(cluster.now < failedAt + (isSilent ? 1200 : 500), story.log)
        }
    }

    /// P1: the first grants are given before any view says that one member suffices.
    @Test func aNewShardOfTwoReplicasFailsOverWithinALease() throws {
        let (cluster, _) = try makeCluster([["n1", "n2"]], ["n1", "n2"])
        let failedAt = cluster.now
        cluster.crash("n2")
        #expect(cluster.set("key", "value", on: "n1") == "done" && cluster.now < failedAt + 1300)
    }

    /// P2: the view cannot change.
    @Test func readsOutlastASilentNodeWithoutTheRegistry() throws {
        let story = try story()
        story.cluster.registry.cutOff = nil
        story.cluster.hang("n3")
        story.cluster.run(milliseconds: 2500)
        #expect(story.peek("key", on: "n2") == "old")
        story.cluster.run(milliseconds: 500)
        #expect(story.peek("key", on: "n2") == nil)
    }

    /// P6: each message takes 50 ms, and n3 stalls for a third of its time.
    @Test func stallsAndDistanceTogetherDropNobody() throws {
        let story = try story()
        let cluster = story.cluster
        let view = story.view
        cluster.network.conditions.delayMilliseconds = 50...50
        for round in 0..<30 as Range<UInt64> {
            cluster.hang("n3")
            cluster.send(SetRequest(key: [1], value: [1]), from: "client", to: "n1", timeoutMilliseconds: 3000) { _ in }
            cluster.run(milliseconds: 249)
            cluster.resume("n3")
            cluster.run(milliseconds: 500 + 7 * round)
            #expect(cluster.processes["n2"]?.node.hasLease(1) == true)
        }
        #expect(story.view == view, story.log)
        cluster.crash("n1", isDark: true)
        story.waitForMembers(["n2", "n3"])
        #expect(cluster.set("key", "new", on: "n3") == "done")
    }
}
