import KVCore
import KVMembership
import KVNode
import KVWire
import Simulation
import TestTiers
import Testing

/// The rules S1 to S9. Each schedule ends well with its rule, and badly without it.
@Suite(.slow) struct ReplicationStoryTests {
    /// A retry fails at a lock. The lock is released. Then the first attempt arrives.
    @Test(arguments: [nil, Ablation.entryForEveryWrite]) func aFailedConditionStaysFailed(without rule: Ablation?)
        throws
    {
        let story = try Story(["n1", "n2"], without: rule)
        #expect(story.cluster.set("lock", "first", on: "n1") == "done")
        var request = story.request("lock", "second")
        request.condition = .absent
        #expect(story.cluster.write(request, on: "n1") == "condition failed")
        #expect(story.cluster.delete("lock", on: "n1") == "done")
        story.ask(request, "n1")
        #expect((story.cluster.get("lock", on: "n2") == "nothing") == (rule == nil), story.log)
    }

    /// One AppendEntries request is lost, and the next one arrives.
    @Test(arguments: [nil, Ablation.inOrder]) func aReplicaSkipsNoEntry(without rule: Ablation?) throws {
        let story = try Story(["n1", "n2"], without: rule)
        story.hold(.appendEntries)
        let first = story.ask(story.request("a", "1"), "n1")
        story.cluster.network.holds = { _ in false }
        #expect(story.cluster.set("b", "2", on: "n1") == "done" && first.response != nil)
        #expect((story.cluster.get("a", on: "n2") == "1") == (rule == nil), story.log)
    }

    /// The old primary's AppendEntries request reaches n3 after the new primary has asked for n3's tail.
    @Test(arguments: [nil, Ablation.oneView]) func anAppendOfAnOldViewIsRefused(without rule: Ablation?) throws {
        let story = try Story(["n1", "n2", "n3"], without: rule, isLocal: true)
        story.hold(.appendEntries)
        story.ask(story.request("a", "1"), "n1")
        story.cluster.crash("n1")
        story.waitForMembers(["n2", "n3"])
        // n3 takes no entries at all until it has noticed the exit too (P3).
        story.cluster.run(milliseconds: 260)
        story.cluster.release { $0.isAppendEntries && $0.link.from == "n2" }
        story.cluster.run(milliseconds: 10)
        story.cluster.release()
        #expect(replicasAgree(story, on: "a") == (rule == nil), story.log)
    }

    /// The primary dies when an entry has reached only n3.
    @Test(arguments: [nil, Ablation.gather]) func aNewPrimaryTakesWhatItLacks(without rule: Ablation?) throws {
        let story = try Story(["n1", "n2", "n3"], without: rule, isLocal: true)
        story.hold(.appendEntries, to: "n2")
        story.ask(story.request("a", "1"), "n1")
        story.cluster.crash("n1")
        story.cluster.network.holds = { _ in false }
        story.waitForMembers(["n2", "n3"])
        #expect(replicasAgree(story, on: "a") == (rule == nil), story.log)
    }

    /// The link loses the new primary's first two Gathers, and then works again.
    @Test func aLostGatherDoesNotCostTheTimeOfABulkTransfer() throws {
        let story = try Story(["n1", "n2", "n3"], isLocal: true)
        let times = story.cluster.times
        story.hold(.gather, to: "n3")
        story.cluster.crash("n1")
        story.cluster.run(milliseconds: times.lease)
        #expect(story.members == ["n2", "n3"], story.log)
        story.cluster.network.holds = { _ in false }
        story.cluster.run(milliseconds: 3 * times.lease)
        #expect(story.ask(story.request("a", "1"), "n2").response != nil, story.log)
    }

    /// The shard goes on in its view, and both members have the same value.
    private func replicasAgree(_ story: Story, on key: String) -> Bool {
        let (cluster, view) = (story.cluster, story.view)
        return cluster.set("other", "value", on: "n2") == "done" && story.view == view
            && cluster.get(key, on: "n2") == cluster.get(key, on: "n3")
    }

    /// The primary has an entry that n2 lacks. No answer may show it, because n2 still answers without it.
    @Test(arguments: [Ablation.holdWrite, .holdRetry, .holdRead, .holdPage], [false, true])
    func anAnswerWaitsForTheCommit(rule: Ablation, isRuleOff: Bool) throws {
        let story = try Story(["n1", "n2"], without: isRuleOff ? rule : nil)
        story.hold(.appendEntries)
        let request = story.request("a", "1")
        let first = story.ask(request, "n1")
        let isShown =
            switch rule {
            case .holdWrite: first.response != nil
            case .holdRetry: story.ask(request, "n1").response != nil
            case .holdRead: story.peek("a", on: "n1") == "1"
            default: story.ask(GetShardContentsRequest(shard: 1), "n1").response?.values.isEmpty == false
            }
        #expect(story.peek("a", on: "n2") == "nothing" && isShown == isRuleOff, story.log)
    }

    /// A call arrives again after another one has replaced its value, and after something has happened to the table.
    @Test(arguments: [Ablation.deduplication, .copyCalls, .cutoff, .lossCutoff], [false, true])
    func aCallTakesEffectOnce(rule: Ablation, isRuleOff: Bool) throws {
        let story = try Story(["n1"], others: ["n2"], without: isRuleOff ? rule : nil) { $0.hasDisks = true }
        let request = story.request("a", "1")
        #expect(story.cluster.write(request, on: "n1") == "done" && story.cluster.set("a", "2", on: "n1") == "done")
        switch rule {
        case .copyCalls:
            story.cluster.publish(try makeMap([["n2"]]))
            story.waitForMembers(["n2"])
        case .cutoff: story.cluster.run(milliseconds: 140_000)
        case .lossCutoff: story.restart(["n1"])
        default: break
        }
        _ = story.cluster.write(request, on: story.members[0])
        #expect(story.cluster.get("a", on: story.members[0]) == (isRuleOff ? "1" : "2"), story.log)
    }

    /// A dropped primary is asked after its successor has written.
    @Test(arguments: [nil, Ablation.emptyEntry]) func aPrimaryWithoutALeaseAsksTheOthers(without rule: Ablation?) throws
    {
        let story = try Story(["n1", "n2"], without: rule)
        story.isolate("n1")
        story.waitForMembers(["n2"])
        #expect(story.cluster.set("a", "1", on: "n2") == "done")
        #expect((story.cluster.get("a", on: "n1") == "nothing") == (rule != nil), story.log)
    }

    /// n2's clock is faster, so the deadline passes there first.
    @Test(arguments: [nil, Ablation.primaryExpires]) func aValueEndsOnce(without rule: Ablation?) throws {
        let story = try Story(["n1", "n2"], without: rule) {
            $0.clocks = ["n1": MachineClock(pace: 980), "n2": MachineClock(pace: 1020)]
        }
        #expect(story.cluster.set("lock", "held", ttlMilliseconds: 10_000, on: "n1") == "done")
        story.cluster.run(milliseconds: 10_000)
        let seen = ["n2", "n1"].map { story.cluster.get("lock", on: $0) }
        #expect(seen == [rule == nil ? "held" : "nothing", "held"], story.log)
    }

    /// The primary must keep its entries until n2 has them, the no-op one too.
    @Test(arguments: [nil, Ablation.joiningCounts]) func theCommitWaitsForAJoiningReplica(without rule: Ablation?)
        throws
    {
        let story = try Story(["n1"], others: ["n2"], without: rule)
        let cluster = story.cluster
        let map = try makeMap([["n1", "n2"]])
        cluster.publish(map)
        cluster.network.holds = { $0.hasEntries }
        cluster.run(milliseconds: 100)
        story.ask(story.request("a", "1"), "n1")
        cluster.release()
        let isWhole = cluster.run(atMost: 2000) { cluster.isSettled(map) } && cluster.get("a", on: "n2") == "1"
        #expect(isWhole == (rule == nil), story.log)
    }

    /// n2 begins the replication log of n4 at an old commit, and dies. Its successor has no entries that old.
    @Test(arguments: [nil, Ablation.skipAhead]) func aJoiningReplicaSkipsToANewerCommit(without rule: Ablation?) throws
    {
        let story = try Story(["n1", "n2", "n3"], others: ["n4"], without: rule, isLocal: true)
        let cluster = story.cluster
        cluster.network.holds = { $0.isAppendEntries && $0.link.to == "n2" && !$0.hasEntries }
        #expect(cluster.set("a", "1", on: "n1") == "done")
        cluster.run(milliseconds: 120)
        cluster.crash("n1")
        cluster.network.holds = {
            $0.link.from == "n2" && $0.hasEntries || $0.isAppendEntries && $0.link == Link("n2", "n3")
        }
        story.waitForMembers(["n2", "n3"])
        let map = try makeMap([["n2", "n3", "n4"]])
        cluster.publish(map)
        story.waitForJoining("n4")
        cluster.run(milliseconds: 20)
        cluster.crash("n2")
        #expect(cluster.run(atMost: 900) { cluster.isSettled(map) } == (rule == nil), story.log)
    }

    /// n3 could copy all pages, but no entry of the view that names it has reached any replica.
    @Test(arguments: [nil, Ablation.caughtUp]) func aNewMemberHasItsNoOpEntry(without rule: Ablation?) throws {
        let story = try Story(["n1", "n2"], others: ["n3"], without: rule, isLocal: true)
        let cluster = story.cluster
        cluster.network.holds = { $0.hasEntries }
        cluster.publish(try makeMap([["n1", "n2", "n3"]]))
        story.waitForJoining("n3")
        #expect(cluster.run(atMost: 400) { story.members.contains("n3") } == (rule != nil), story.log)
    }

    /// A page arrives minutes after the replication log has brought the tombstone of one of its values.
    @Test(arguments: [nil, Ablation.joinerTombstones]) func anOldPageBringsNothingBack(without rule: Ablation?) throws {
        let story = try Story(["n1"], others: ["n2"], without: rule) { $0.copyTimeoutMilliseconds = 200_000 }
        let cluster = story.cluster
        #expect(cluster.set("a", "1", on: "n1") == "done")
        cluster.network.holds = { $0.isAnswer && ($0.request as? GetShardContentsRequest)?.copy?.part == .records }
        cluster.publish(try makeMap([["n1", "n2"]]))
        cluster.run(milliseconds: 500)
        #expect(cluster.delete("a", on: "n1") == "done")
        cluster.run(milliseconds: 150_000)
        cluster.release()
        story.waitForMembers(["n1", "n2"])
        cluster.run(milliseconds: 1000)
        #expect(cluster.get("a", on: "n2") == (rule == nil ? "nothing" : "1"), story.log)
    }

    /// Only the primary's disk has the write, and that disk is lost.
    @Test(arguments: [nil, Ablation.flushed]) func aDurableWriteIsOnAllDisks(without rule: Ablation?) throws {
        let story = try Story(["n1", "n2"], without: rule) {
            $0.hasDisks = true
            // n2 stays a member.
            $0.ablations.insert(.failedDisk)
        }
        let cluster = story.cluster
        cluster.setDiskFaults("n2", failures: 1, isFull: false)
        let isDone = cluster.set("a", "1", on: "n1") == "done"
        cluster.cutPower(["n1", "n2"])
        cluster.replaceDisk("n1")
        cluster.mendDisks()
        story.restart(["n1", "n2"])
        #expect((isDone && cluster.get("a", on: "n2") == "nothing") == (rule != nil), story.log)
    }

    /// A primary that is cut off logs a Delete and a Set, and dies. It joins again, and then the power fails.
    @Test(arguments: [nil, Ablation.suspects]) func writesThatNeverHappenedStayUndone(without rule: Ablation?) throws {
        let story = try Story(["n1", "n2"], without: rule) { ($0.hasDisks, $0.unaskedCheckpoints) = (true, []) }
        let cluster = story.cluster
        #expect(cluster.set("key", "first", on: "n1") == "done")
        cluster.run(milliseconds: 12_000)
        story.isolate("n1")
        let delete = story.ask(DeleteRequest(key: Array("key".utf8)), "n1")
        let set = story.ask(story.request("ghost", "1"), "n1")
        cluster.run(milliseconds: 2500)
        #expect(delete.response == nil && set.response == nil && story.members == ["n2"])
        cluster.crash("n1")
        cluster.mendAll()
        cluster.registry.cutOff = []
        story.restart(["n1"])
        cluster.run(milliseconds: 5000)
        func values() -> Set<[String]> {
            Set(["n1", "n2"].map { name in ["key", "ghost"].map { cluster.get($0, on: name) } })
        }
        #expect(values() == [["first", "nothing"]], story.log)
        story.restart(["n1", "n2"])
        #expect((values() == [["first", "nothing"]]) == (rule == nil), story.log)
    }
}
