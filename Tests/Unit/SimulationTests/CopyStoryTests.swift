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

/// No failure destroys the last good copy, and the sick node goes.
@Suite(.slow) struct CopyStoryTests {
    /// The node stands still until the others have gone on without it.
    private func drop(_ name: String, _ story: Story) {
        let rest = story.members.filter { $0 != name }
        story.cluster.hang(name)
        story.waitForMembers(rest)
    }

    private func settle(_ story: Story, sourceLocation: SourceLocation = #_sourceLocation) {
        story.cluster.run(milliseconds: 100)
        let isSettled = story.cluster.run(atMost: 20_000) { story.cluster.isSettled(story.map) }
        #expect(isSettled, story.log, sourceLocation: sourceLocation)
    }

    private func problem(_ kind: Problem.Kind, on name: String, _ story: Story) -> Problem? {
        story.cluster.processes[name]?.node.problems.first { $0.kind == kind }
    }

    // MARK: A replica that returns

    /// R9
    @Test(arguments: [false, true]) func aPausedReplicaCopiesOnlyWhatItLacks(hasDisks: Bool) throws {
        let story = try Story(["n1", "n2", "n3"]) { $0.hasDisks = hasDisks }
        let cluster = story.cluster
        for number in 0..<100 { #expect(cluster.set("k\(number)", "old", on: "n1") == "done") }
        drop("n3", story)
        #expect(cluster.set("k1", "new", on: "n1") == "done" && cluster.delete("k2", on: "n1") == "done")
        let before = cluster.copiedRecords
        cluster.resume("n3")
        settle(story)
        #expect(cluster.copiedRecords - before == 2)
        #expect(cluster.contents(of: 1, on: "n3") == cluster.contents(of: 1, on: "n1"))
        #expect(cluster.view(of: 1)?.former == [])
    }

    /// R9: the primary has executed two writes that nobody else got.
    @Test(arguments: [nil, Ablation.tailSuspects, .suspects])
    func entriesThatWereNeverCommittedGo(without rule: Ablation?) throws {
        let story = try Story(["n1", "n2"], without: rule) { ($0.hasDisks, $0.unaskedCheckpoints) = (true, []) }
        let cluster = story.cluster
        #expect(cluster.set("key", "old", on: "n1") == "done")
        story.hold(.appendEntries, to: "n2")
        story.ask(story.request("key", "never"), "n1")
        story.ask(story.request("new", "never", client: 2), "n1")
        cluster.run(milliseconds: 100)
        drop("n1", story)
        cluster.release()
        cluster.resume("n1")
        settle(story)
        cluster.run(milliseconds: 500)
        let expected = rule == .tailSuspects ? ["never", "never"] : ["old", "nothing"]
        #expect(["key", "new"].map { cluster.get($0, on: "n1") } == expected, story.log)
        story.restart(["n1", "n2"])
        #expect(cluster.get("key", on: "n1") == (rule == nil ? "old" : "never"), story.log)
        #expect(cluster.get("new", on: "n1") == (rule == nil ? "nothing" : "never"), story.log)
    }

    /// R9
    @Test(arguments: [nil, Ablation.catchUpPurge]) func aCatchUpPointBelowThePurgeVersionDoesNotCount(
        without rule: Ablation?
    ) throws {
        let story = try Story(["n1", "n2"], without: rule)
        #expect(story.cluster.set("key", "value", on: "n1") == "done")
        drop("n2", story)
        #expect(story.cluster.delete("key", on: "n1") == "done")
        story.cluster.run(milliseconds: 100_000)
        story.cluster.resume("n2")
        settle(story)
        story.cluster.run(milliseconds: 500)
        #expect(story.peek("key", on: "n2") == (rule == nil ? "nothing" : "value"), story.log)
    }

    /// R9, R16: the operator gives up a paused replica, which has committed a write that the member's disk lacks.
    @Test(arguments: [[], [Ablation.quarantine], [.quarantine, .catchUpLog]])
    func aCatchUpPointOfAnEarlierLogDoesNotCount(without rules: Set<Ablation>) throws {
        let story = try Story(["n1", "n2"]) {
            ($0.hasDisks, $0.isLevelLowered, $0.ablations) = (true, true, rules)
        }
        let cluster = story.cluster
        cluster.hungDisks = ["n1"]
        #expect(cluster.set("key", "value", on: "n1") == "done")
        cluster.run(milliseconds: 100)
        drop("n2", story)
        cluster.crash("n1")
        cluster.hungDisks = []
        cluster.start("n1")
        cluster.run(milliseconds: 3000)
        #expect(cluster.recover(1, without: "n2", on: "n1").contains("may lack"), story.log)
        cluster.run(milliseconds: 1000)
        cluster.resume("n2")
        settle(story)
        cluster.run(milliseconds: 500)
        #expect(story.peek("key", on: "n1") == "nothing", story.log)
        #expect(story.peek("key", on: "n2") == (rules.contains(.catchUpLog) ? "value" : "nothing"), story.log)
        #expect(try cluster.keysQuarantined(on: "n2") == (rules.isEmpty ? ["key"] : []), story.log)
    }

    /// R16: the nodes stop in turn, and the last one has all that the first one has.
    @Test func aCopyThatIsOnlyOlderIsNotQuarantined() throws {
        let story = try Story(["n1", "n2"]) { $0.hasDisks = true }
        let cluster = story.cluster
        for key in ["changed", "deleted", "same"] { #expect(cluster.set(key, "old", on: "n1") == "done") }
        #expect(cluster.set("expired", "old", ttlMilliseconds: 5000, on: "n1") == "done")
        drop("n2", story)
        #expect(cluster.set("changed", "new", on: "n1") == "done" && cluster.delete("deleted", on: "n1") == "done")
        cluster.run(milliseconds: 100_000)
        story.restart(["n1", "n2"])
        settle(story)
        #expect(try cluster.keysQuarantined(on: "n2") == [], story.log)
    }

    /// R9: the node reads its disk while its clock is an hour ahead.
    @Test func deadlinesFromTheDiskFollowTheMembersClock() throws {
        let story = try Story(["n1", "n2"]) { $0.hasDisks = true }
        let cluster = story.cluster
        #expect(cluster.set("lock", "held", ttlMilliseconds: 3_610_000, on: "n1") == "done")
        cluster.crash("n2")
        cluster.clocks["n2"] = MachineClock(offset: 3_600_000)
        cluster.start("n2")
        cluster.clocks = [:]
        settle(story)
        cluster.crash("n1")
        cluster.run(milliseconds: 15_000)
        #expect(cluster.get("lock", on: "n2") == "held", story.log)
    }

    // MARK: Recoveries

    /// R15: two replicas are dropped, and then the third machine is lost.
    @Test(arguments: [nil, Ablation.keepCopy], [false, true])
    func droppedReplicasKeepWhatTheyHad(without rule: Ablation?, hasDisks: Bool) throws {
        let story = try Story(["n1", "n2", "n3"], without: rule) { $0.hasDisks = hasDisks }
        let cluster = story.cluster
        #expect(cluster.set("first", "value", on: "n1") == "done")
        drop("n2", story)
        #expect(cluster.set("second", "value", on: "n1") == "done")
        drop("n3", story)
        cluster.crash("n1", isDark: true)
        for name in ["n2", "n3"] { cluster.resume(name) }
        cluster.run(milliseconds: 5000)
        let said = ["n2", "n3"].map { cluster.recover(1, without: "n1", on: $0) }
        #expect(cluster.run(atMost: 10_000) { Set(story.members) == ["n2", "n3"] }, story.log)
        for key in ["first", "second"] { #expect(cluster.get(key, on: "n2") == (rule == nil ? "value" : "nothing")) }
        #expect(said[0].contains(rule == nil ? "copy of n3, which has every acknowledged write" : "restarts EMPTY"))
    }

    /// S4: a write comes when two replicas are dropped, and then the third machine is lost.
    @Test(arguments: [nil, Ablation.minMembers]) func oneLostMachineTakesNoAnsweredWrite(without rule: Ablation?) throws
    {
        let story = try Story(["n1", "n2", "n3"], without: rule)
        let cluster = story.cluster
        #expect(cluster.set("key", "old", on: "n1") == "done")
        for name in ["n2", "n3"] { drop(name, story) }
        let isDone = cluster.setOnNewConnection("key", "new", on: "n1") == "done"
        cluster.crash("n1", isDark: true)
        for name in ["n2", "n3"] { cluster.resume(name) }
        cluster.run(milliseconds: 5000)
        for name in ["n2", "n3"] { _ = cluster.recover(1, without: "n1", on: name) }
        #expect(cluster.run(atMost: 10_000) { Set(story.members) == ["n2", "n3"] }, story.log)
        #expect(cluster.get("key", on: "n2") == "old" && isDone == (rule != nil), story.log)
    }

    /// R10: the only member has lost its memory, and a dropped replica still stands still.
    @Test func aRecoveryWaitsForACopyInMemory() throws {
        let story = try Story(["n1", "n2"])
        #expect(story.cluster.set("key", "value", on: "n1") == "done")
        drop("n2", story)
        story.cluster.crash("n1")
        story.cluster.start("n1")
        story.cluster.run(milliseconds: 5000)
        #expect(story.cluster.processes["n1"]?.node.status(now: .zero).shards.map(\.awaited) == [["n2"]])
        story.cluster.resume("n2")
        settle(story)
        #expect(story.cluster.get("key", on: "n1") == "value")
    }

    /// R10: n2 left before the Delete, whose tombstone is gone.
    @Test(arguments: [nil, Ablation.greatestPosition]) func anOlderCopyUndoesNoDelete(without rule: Ablation?) throws {
        let story = try Story(["n1", "n2", "n3"], without: rule)
        let cluster = story.cluster
        #expect(cluster.set("key", "value", on: "n1") == "done")
        drop("n2", story)
        #expect(cluster.delete("key", on: "n1") == "done" && cluster.set("other", "value", on: "n1") == "done")
        cluster.run(milliseconds: 100_000)
        drop("n3", story)
        cluster.crash("n1")
        for name in ["n2", "n3"] { cluster.resume(name) }
        cluster.run(milliseconds: 2000)
        cluster.start("n1")
        settle(story)
        let values = ["key", "other"].map { cluster.get($0, on: "n1") }
        #expect((values == ["nothing", "value"]) == (rule == nil), story.log)
    }

    /// R15: the map replaces a paused node, and the new node has not copied the shard when the last member is lost.
    @Test func aCopyStaysUntilItsSuccessorIsComplete() throws {
        let story = try Story(["n1", "n2"], others: ["n3"])
        let cluster = story.cluster
        #expect(cluster.set("key", "value", on: "n1") == "done")
        drop("n2", story)
        cluster.network.holds = { ($0.request as? GetShardContentsRequest)?.copy?.part == .records }
        let next = try makeMap([["n1", "n3"]])
        cluster.publish(next)
        cluster.resume("n2")
        cluster.run(milliseconds: 2000)
        cluster.crash("n1")
        cluster.release()
        cluster.start("n1")
        #expect(cluster.run(atMost: 20_000) { cluster.isSettled(next) }, story.log)
        #expect(cluster.get("key", on: "n3") == "value", story.log)
        #expect(cluster.view(of: 1)?.former == [])
    }

    /// R10: a map releases the copy of a paused node, and the next map wants that node again.
    @Test func aRecoveryUsesItsOwnCopyThatNoViewLists() throws {
        let story = try Story(["n1", "n2"])
        let cluster = story.cluster
        #expect(cluster.set("key", "value", on: "n1") == "done")
        drop("n2", story)
        cluster.registry.cutOff = ["n2"]
        cluster.publish(try makeMap([["n1"]]))
        #expect(cluster.run(atMost: 2000) { cluster.view(of: 1)?.former == [] }, story.log)
        cluster.crash("n1")
        cluster.publish(try makeMap([["n2"]]))
        cluster.registry.cutOff = []
        cluster.start("n1")
        cluster.run(milliseconds: 100)
        cluster.resume("n2")
        cluster.run(milliseconds: 5000)
        #expect(cluster.get("key", on: "n2") == "value", story.log)
    }

    /// R14: n2 has erased its copy, but its log still has the record when the shard begins empty.
    @Test(arguments: [nil, Ablation.erasedRecord]) func erasedRecordsDoNotComeBack(without rule: Ablation?) throws {
        let story = try Story(["n1", "n2"], without: rule) { ($0.hasDisks, $0.unaskedCheckpoints) = (true, []) }
        let cluster = story.cluster
        #expect(cluster.set("key", "value", on: "n1") == "done")
        cluster.flushesUnasked = false
        cluster.publish(try makeMap([["n1"]]))
        #expect(cluster.run(atMost: 2000) { cluster.view(of: 1)?.holders.count == 1 }, story.log)
        cluster.run(milliseconds: 10)
        cluster.crash("n1", isDark: true)
        cluster.run(milliseconds: 2000)
        cluster.publish(try makeMap([["n2"]]))
        cluster.run(milliseconds: 3000)
        #expect(cluster.recover(1, without: "n1", on: "n2").contains("restarts EMPTY"), story.log)
        #expect(cluster.run(atMost: 10_000) { cluster.processes["n2"]?.node.state(of: 1) == .serving }, story.log)
        cluster.flushesUnasked = true
        cluster.run(milliseconds: 100)
        cluster.crash("n2")
        cluster.start("n2")
        cluster.run(milliseconds: 3000)
        #expect(cluster.get("key", on: "n2") == (rule == nil ? "nothing" : "value"), story.log)
    }

    private func startWithoutVolumes(without rule: Ablation?) throws -> Story {
        let story = try Story(["n1", "n2"], without: rule) { $0.hasDisks = true }
        #expect(story.cluster.set("key", "value", on: "n1") == "done")
        story.cluster.cutPower(["n1", "n2"])
        for name in ["n1", "n2"] {
            story.cluster.unmount(name)
            story.cluster.start(name)
        }
        story.cluster.run(milliseconds: 5000)
        return story
    }

    private func mountInTurn(_ story: Story) {
        for name in ["n1", "n2"] {
            story.cluster.crash(name)
            story.cluster.mount(name)
            story.cluster.start(name)
            settle(story)
        }
    }

    /// R10
    @Test(arguments: [nil, Ablation.missingDisks]) func aShardWaitsForItsVolumes(without rule: Ablation?) throws {
        let story = try startWithoutVolumes(without: rule)
        #expect(problem(.disksMissing, on: "n1", story)?.nodes == (rule == nil ? ["n1", "n2"] : nil))
        mountInTurn(story)
        #expect(story.cluster.get("key", on: "n1") == (rule == nil ? "value" : "nothing"), story.log)
    }

    /// R15, R16: n1 quarantines its copy, and then the shard's only member loses its disk.
    @Test func aCopyThatWasQuarantinedStaysUntilItHasCaughtUp() throws {
        let story = try startWithoutVolumes(without: nil)
        let cluster = story.cluster
        #expect(cluster.recover(1, without: "", on: "n1").contains("restarts EMPTY"))
        settle(story)
        story.hold(.getShardContents)
        cluster.crash("n1")
        cluster.mount("n1")
        cluster.start("n1")
        cluster.run(milliseconds: 3000)
        #expect(try cluster.keysQuarantined(on: "n1") == ["key"], story.log)
        cluster.crash("n2")
        cluster.replaceDisk("n2")
        cluster.start("n2")
        cluster.network.holds = { _ in false }
        cluster.run(milliseconds: 3000)
        _ = cluster.recover(1, without: "", on: "n1")
        settle(story)
        #expect(cluster.get("key", on: "n1") == "value", story.log)
    }

    /// R16: the operator was wrong.
    @Test(arguments: [nil, Ablation.quarantine]) func aVolumeThatWasGivenUpIsQuarantined(without rule: Ablation?) throws
    {
        let story = try startWithoutVolumes(without: rule)
        #expect(story.cluster.recover(1, without: "", on: "n1").contains("restarts EMPTY"))
        settle(story)
        for _ in 1...2 { mountInTurn(story) }
        #expect(story.cluster.get("key", on: "n1") == "nothing")
        for name in ["n1", "n2"] {
            #expect(try story.cluster.keysQuarantined(on: name) == (rule == nil ? ["key"] : []), story.log)
            #expect(problem(.copyQuarantined, on: name, story)?.shards == (rule == nil ? [1] : nil))
        }
        let count = story.cluster.reports.count { if case .quarantine = $0.event { true } else { false } }
        #expect(count == (rule == nil ? 2 : 0), "a later start quarantines nothing")
    }

    /// All lose their power, and only n2 has its disk afterwards. It wins, and n1 has no page of it yet.
    private func recoverFromAnUnwantedNode() throws -> Story {
        let story = try Story(["n1", "n2"]) { $0.hasDisks = true }
        let cluster = story.cluster
        #expect(cluster.set("key", "value", on: "n1") == "done")
        cluster.cutPower(["n1", "n2"])
        cluster.replaceDisk("n1")
        cluster.publish(try makeMap([["n1"]]))
        story.hold(.getShardContents)
        for name in ["n1", "n2"] { cluster.start(name) }
        story.waitForMembers(["n2"])
        return story
    }

    /// R10: n1 hears of the restart only after it has asked the new process.
    @Test func aWinnerWithoutItsVolumeIsNotEmpty() throws {
        let story = try recoverFromAnUnwantedNode()
        let cluster = story.cluster
        cluster.run(milliseconds: 100)
        cluster.registry.cutOff = ["n1"]
        cluster.crash("n2")
        cluster.unmount("n2")
        cluster.start("n2")
        cluster.release()
        cluster.run(milliseconds: 2000)
        cluster.registry.cutOff = []
        cluster.tellNodes()
        cluster.run(milliseconds: 2000)
        #expect(problem(.disksMissing, on: "n1", story) != nil, story.log)
        cluster.crash("n2")
        cluster.mount("n2")
        cluster.start("n2")
        cluster.run(milliseconds: 5000)
        #expect(cluster.get("key", on: "n1") == "value", story.log)
    }

    /// R10
    @Test func anOperatorCanGiveUpTheWinnerBeforeItIsCopied() throws {
        let story = try recoverFromAnUnwantedNode()
        let cluster = story.cluster
        cluster.crash("n2", isDark: true)
        cluster.release()
        cluster.run(milliseconds: 5000)
        #expect(cluster.processes["n1"]?.node.status(now: .zero).shards.first?.awaited == ["n2"], story.log)
        #expect(cluster.recover(1, without: "n2", on: "n1").contains("the missing disk of n1"), story.log)
        #expect(cluster.recover(1, without: "", on: "n1").contains("the missing records are lost"), story.log)
        cluster.run(milliseconds: 2000)
        #expect(cluster.set("key", "new", on: "n1") == "done", story.log)
        #expect(cluster.view(of: 1)?.loss?.kind == .inconsistentCopy)
    }

    // MARK: The sick node goes

    /// R17: the write that meets the fault succeeds too.
    @Test(arguments: ["n1", "n2"], ["fails", "is full", "hangs"])
    func aReplicaWhoseDiskFailsLeaves(sick: String, fault: String) throws {
        let story = try Story(["n1", "n2", "n3"]) { $0.hasDisks = true }
        let cluster = story.cluster
        if fault == "hangs" {
            cluster.hungDisks = [sick]
        } else {
            cluster.setDiskFaults(sick, failures: fault == "fails" ? 1 : 0, isFull: fault == "is full")
        }
        // A full disk has some room left in its files.
        let value = String(repeating: "v", count: 20_000)
        for number in 0..<3 { #expect(cluster.set("k\(number)", value, on: "n3") == "done", story.log) }
        cluster.run(milliseconds: fault == "hangs" ? 32_000 : 4000)
        let views = cluster.viewCount
        cluster.run(milliseconds: 5000)
        #expect(story.members == ["n1", "n2", "n3"].filter { $0 != sick } && cluster.viewCount == views, story.log)
        cluster.hungDisks = []
        cluster.mendDisks()
        cluster.run(milliseconds: 55_000)
        #expect(cluster.viewCount == views, story.log)
        settle(story)
        for number in 0..<3 { #expect(cluster.get("k\(number)", on: sick) == value) }
    }

    /// R17
    @Test(arguments: [nil, Ablation.failedDisk]) func aFailedDiskThatLeavesLetsAnotherOneBeOutvoted(
        without rule: Ablation?
    ) throws {
        let story = try Story(["n1", "n2", "n3", "n4"], without: rule) { $0.hasDisks = true }
        story.cluster.setDiskFaults("n2", failures: 1, isFull: false)
        #expect(story.cluster.set("key", "value", on: "n1") == "done")
        story.cluster.run(milliseconds: 4000)
        story.cluster.hungDisks = ["n3"]
        #expect((story.cluster.set("key", "value", on: "n1") == "done") == (rule == nil), story.log)
    }

    /// R17
    @Test func aRepairedDiskReturnsAtOnceIfTheShardNeedsIt() throws {
        let story = try Story(["n1", "n2", "n3"]) { $0.hasDisks = true }
        story.cluster.setDiskFaults("n2", failures: 1, isFull: false)
        #expect(story.cluster.set("key", "value", on: "n1") == "done")
        story.waitForMembers(["n1", "n3"])
        story.cluster.mendDisks()
        story.cluster.crash("n3")
        story.waitForMembers(["n1", "n2"])
        #expect(story.cluster.set("key", "value", on: "n1") == "done")
    }

    /// R17
    @Test func failedDisksLeaveTheMinimumOfMembers() throws {
        let story = try Story(["n1", "n2", "n3"]) { $0.hasDisks = true }
        for name in story.members { story.cluster.setDiskFaults(name, failures: 1, isFull: false) }
        for _ in 1...3 { #expect(story.cluster.set("key", "value", on: "n1") != "done") }
        #expect(story.members.count >= 2, story.log)
    }

    /// R8: n1 loses n3 for a moment, and then n2 for longer. n2 and n3 hear each other, and are slow to act.
    @Test(arguments: [nil, Ablation.betterGroup]) func theNodeThatTheOthersHearStays(without rule: Ablation?) throws {
        let story = try Story(["n1", "n2", "n3"], without: rule)
        let cluster = story.cluster
        cluster.run(milliseconds: 3000)
        cluster.registry.cutOff = ["n2", "n3"]
        cluster.network.refused = [Link("n1", "n3"), Link("n3", "n1")]
        cluster.run(milliseconds: 300)
        cluster.network.refused = [Link("n1", "n2"), Link("n2", "n1")]
        cluster.run(milliseconds: 2000)
        cluster.registry.cutOff = []
        cluster.run(milliseconds: 1000)
        #expect(story.members == (rule == nil ? ["n2", "n3"] : ["n1", "n3"]), story.log)
    }

    /// R8: n1 is cut off during an outage of the registry, and reaches it again before the others.
    @Test(arguments: [nil, Ablation.registryWait]) func anOutageGivesNoHeadStart(without rule: Ablation?) throws {
        let story = try Story(["n2", "n3", "n1"], without: rule)
        story.isolate("n1")
        story.cluster.registry.cutOff = nil
        story.cluster.run(milliseconds: 5000)
        story.cluster.registry.cutOff = ["n2", "n3"]
        story.cluster.run(milliseconds: 1000)
        story.cluster.registry.cutOff = []
        story.cluster.run(milliseconds: 1000)
        #expect(story.members == (rule == nil ? ["n2", "n3"] : ["n1"]), story.log)
    }

    /// R8: the primary's heartbeats pass, and its entries do not.
    @Test(arguments: [nil, Ablation.padding]) func aNodeThatLosesLargePacketsStaysOut(without rule: Ablation?) throws {
        let story = try Story(["n1", "n2", "n3"], without: rule)
        story.cluster.network.holds = { $0.link.from == "n1" && $0.isLarge }
        story.ask(story.request("key", "value"), "n1")
        story.waitForMembers(["n2", "n3"])
        let views = story.cluster.viewCount
        story.cluster.run(milliseconds: 10_000)
        #expect((story.cluster.viewCount == views) == (rule == nil), story.log)
        story.cluster.release()
        settle(story)
    }

    @Test func aSlowNodeIsNamedAndGivesUpItsPrimaries() throws {
        let story = try Story(["n1", "n2", "n3"])
        let cluster = story.cluster
        for other in ["n2", "n3"] { cluster.network.slow[Link("n1", other)] = 1...90 }
        story.waitForMembers(["n2", "n3", "n1"])
        #expect(problem(.nodeSlow, on: "n3", story)?.nodes == ["n1"], story.log)
        cluster.network.slow = [:]
        story.waitForMembers(["n1", "n2", "n3"])
        #expect(problem(.nodeSlow, on: "n3", story) == nil)
    }

    /// R8: n1 loses n3, and is late at n2. n3 is slow to act.
    @Test func theEndWithALateLinkGoes() throws {
        let story = try Story(["n1", "n2", "n3"])
        let cluster = story.cluster
        cluster.run(milliseconds: 3000)
        cluster.registry.cutOff = ["n3"]
        cluster.network.refused = [Link("n1", "n3"), Link("n3", "n1")]
        cluster.network.slow[Link("n1", "n2")] = 210...210
        cluster.run(milliseconds: 1700)
        cluster.registry.cutOff = []
        cluster.run(milliseconds: 1300)
        #expect(story.members == ["n2", "n3"], story.log)
    }

    /// R8
    @Test func ofTwoNodesThatGetNoAnswersOneGoesOn() throws {
        let story = try Story(["n2", "n1"])
        story.cluster.network.holds = { $0.isAnswer }
        story.cluster.run(milliseconds: 2000)
        #expect(story.members.count == 1, story.log)
    }

    /// R8: all requests arrive, but n1 gets no answer. Only its row tells the others.
    @Test(arguments: [nil, Ablation.rows]) func aNodeThatGetsNoAnswersGoes(without rule: Ablation?) throws {
        let story = try Story(["n1", "n2", "n3"], without: rule)
        story.cluster.network.holds = { $0.isAnswer && $0.link.to == "n1" }
        story.cluster.run(milliseconds: 6000)
        #expect(story.members == (rule == nil ? ["n2", "n3"] : ["n1", "n2", "n3"]), story.log)
    }

    /// R8: the new processes answer heartbeats, and take no entries. The primary hears of them only later.
    @Test func theLastMemberDropsTwoThatHaveStartedAgain() throws {
        let story = try Story(["n1", "n2", "n3"])
        let cluster = story.cluster
        cluster.registry.cutOff = ["n1"]
        for name in ["n2", "n3"] {
            cluster.crash(name)
            cluster.start(name)
        }
        story.ask(story.request("key", "value"), "n1")
        cluster.run(milliseconds: 3000)
        cluster.registry.cutOff = []
        cluster.tellNodes()
        settle(story)
        #expect(cluster.set("key", "new", on: "n1") == "done", story.log)
    }

    /// R8: n2 reaches n1, whose heartbeats do not reach n2 yet.
    @Test func aNodeJoinsWhenTheMembersHearIt() throws {
        let story = try Story(["n1", "n2"])
        story.cluster.crash("n2", isDark: true)
        story.waitForMembers(["n1"])
        story.hold(.heartbeat, to: "n2")
        let views = story.cluster.viewCount
        story.cluster.start("n2")
        story.cluster.run(milliseconds: 3000)
        #expect(story.cluster.viewCount == views, story.log)
        story.cluster.release()
        settle(story)
    }

    /// R8
    @Test func oneLateStoreDropsNobody() throws {
        let story = try Story(["n1", "n2"])
        let views = story.cluster.viewCount
        story.hold(.appendEntries)
        let answer = story.ask(story.request("key", "value"), "n1")
        story.cluster.run(milliseconds: 400)
        story.cluster.network.holds = { _ in false }
        story.cluster.run(milliseconds: 3000)
        #expect(answer.response != nil && story.cluster.viewCount == views, story.log)
    }

    // MARK: SIGTERM

    @Test func theLastHolderWaitsOnlyForACopy() throws {
        let story = try Story(["n1"], others: ["n2"])
        let node = try #require(story.cluster.processes["n1"]?.node)
        story.cluster.registry.cutOff = ["n2"]
        story.cluster.publish(try makeMap([["n1", "n2"]]))
        story.cluster.run(milliseconds: 100)
        node.beginDraining()
        #expect(story.cluster.run(atMost: 4000) { !node.isHandoverPending }, "n2 answers, but does not copy")
        #expect(node.lastHeldShards == [1])
        story.cluster.registry.cutOff = []
        story.hold(.getShardContents)
        story.cluster.publish(try makeMap([["n1", "n2"]]))
        story.cluster.run(milliseconds: 3000)
        #expect(node.isHandoverPending)
        story.cluster.release()
        #expect(story.cluster.run(atMost: 3000) { !node.isHandoverPending } && node.lastHeldShards.isEmpty, story.log)
    }
}
