import KVCore
import KVMembership
import KVMetadata
import KVNode
import KVShardMap
import KVWire
import Simulation
import TestTiers
import Testing

/// Nodes that keep their records on disks, told one event after the other.
@Suite(.slow) struct DiskStoryTests {
    private func restart(_ cluster: SimulatedCluster, _ names: [String]) { for name in names { cluster.start(name) } }

    private func story(_ cluster: SimulatedCluster) -> Comment {
        Comment(rawValue: cluster.events.suffix(200).joined(separator: "\n"))
    }

    @Test(arguments: 1...10) func aPowerCutOfAllTakesNoDurableWrite(round: Int) throws {
        let names = ["n1", "n2", "n3"]
        let (cluster, map) = try makeCluster([["n1", "n2", "n3"]]) { $0.hasDisks = true }
        for number in 0..<20 { #expect(cluster.set("k\(number)", "\(round)", on: "n1") == "done") }
        #expect(cluster.delete("k0", on: "n2") == "done")
        cluster.run(milliseconds: UInt64(round * 37))
        cluster.cutPower(names)
        restart(cluster, names.shuffled())
        #expect(cluster.run(atMost: 20_000) { cluster.isSettled(map) }, story(cluster))
        #expect(cluster.get("k0", on: "n1") == "nothing")
        for number in 1..<20 { #expect(cluster.get("k\(number)", on: "n2") == "\(round)", story(cluster)) }
    }

    @Test func aRestartedNodeCopiesOnlyWhatDiffers() throws {
        let (cluster, map) = try makeCluster([["n1", "n2"]], ["n1", "n2"]) { $0.hasDisks = true }
        for number in 0..<400 { #expect(cluster.set("k\(number)", "old", on: "n1") == "done") }
        // What was written shortly before the disk's last record is copied in any case.
        cluster.run(milliseconds: 100_000)
        #expect(cluster.set("last", "value", on: "n1") == "done")
        cluster.crash("n2")
        cluster.run(milliseconds: 3000)
        for number in 0..<5 { #expect(cluster.set("k\(number)", "new", on: "n1") == "done") }
        #expect(cluster.delete("k5", on: "n1") == "done")
        // Long enough that the tombstone is gone.
        cluster.run(milliseconds: 100_000)
        let before = cluster.copiedRecords
        cluster.start("n2")
        #expect(cluster.run(atMost: 10_000) { cluster.isSettled(map) }, story(cluster))
        #expect(cluster.copiedRecords - before < 100, "of 400 records 7 are new or gone")
        let contents = cluster.contents(of: 1, on: "n2")
        #expect(contents.count == 400 && contents == cluster.contents(of: 1, on: "n1"))
        // The disk says the same.
        cluster.cutPower(["n1", "n2"])
        cluster.start("n2")
        cluster.start("n1")
        #expect(cluster.run(atMost: 10_000) { cluster.isSettled(map) }, story(cluster))
        #expect(cluster.get("k5", on: "n2") == "nothing", story(cluster))
        #expect(cluster.get("k4", on: "n2") == "new")
    }

    /// R14: what a node had of a shard before it left must not return.
    @Test func aShardThatReturnsHasNothingOld() throws {
        let (cluster, both) = try makeCluster([["n1", "n2"]], ["n1", "n2"]) {
            $0.hasDisks = true
            $0.isLevelLowered = true
        }
        #expect(cluster.set("key", "value", on: "n1") == "done")
        cluster.run(milliseconds: 100)
        cluster.hang("n2")
        cluster.run(milliseconds: 5000)
        #expect(cluster.delete("key", on: "n1") == "done")
        cluster.run(milliseconds: 100_000)
        cluster.flushesUnasked = false
        cluster.resume("n2")
        cluster.run(milliseconds: 3000)
        #expect(cluster.run(atMost: 10_000) { cluster.isSettled(both) }, story(cluster))
        for name in ["n1", "n2"] { cluster.crash(name) }
        cluster.replaceDisk("n1")
        cluster.flushesUnasked = true
        restart(cluster, ["n1", "n2"])
        cluster.run(milliseconds: 2000)
        for name in ["n1", "n2"] { _ = cluster.recover(1, without: "", on: name) }
        #expect(cluster.run(atMost: 10_000) { cluster.isSettled(both) }, story(cluster))
        #expect(cluster.get("key", on: "n1") == "nothing", story(cluster))
    }

    /// R10: an empty disk in the place of a full one is a loss, and is told.
    @Test func aNewDiskIsNoCopy() throws {
        let (cluster, map) = try makeCluster([["n1"]], ["n1"]) { $0.hasDisks = true }
        #expect(cluster.set("key", "value", on: "n1") == "done")
        cluster.crash("n1")
        cluster.replaceDisk("n1")
        cluster.start("n1")
        cluster.run(milliseconds: 1000)
        _ = cluster.recover(1, without: "", on: "n1")
        #expect(cluster.run(atMost: 10_000) { cluster.isSettled(map) }, story(cluster))
        #expect(cluster.get("key", on: "n1") == "nothing")
        let isTold = cluster.reports.contains {
            if case .lost(_, let loss) = $0.event { loss.kind == .everything } else { false }
        }
        #expect(isTold, story(cluster))
    }

    /// The operator's word reaches only a node whose own copy is older than the winner's.
    @Test func aNodeProposesABetterCopyThanItsOwn() throws {
        let (cluster, map) = try makeCluster([["n1", "n2", "n3"]]) { $0.hasDisks = true }
        cluster.crash("n3")
        cluster.run(milliseconds: 3000)
        #expect(cluster.set("key", "value", on: "n1") == "done")
        cluster.cutPower(["n1", "n2"])
        restart(cluster, ["n2", "n3"])
        cluster.run(milliseconds: 5000)
        #expect(cluster.recover(1, without: "n1", on: "n3").contains("continues with the copy of n2"))
        #expect(cluster.run(atMost: 10_000) { cluster.get("key", on: "n3") == "value" }, story(cluster))
        cluster.start("n1")
        #expect(cluster.run(atMost: 10_000) { cluster.isSettled(map) }, story(cluster))
        #expect(cluster.get("key", on: "n1") == "value", story(cluster))
    }

    /// R10: where nobody has all records, older ones are better than none.
    @Test func anOlderDiskIsBetterThanNone() throws {
        let (cluster, map) = try makeCluster([["n1", "n2"]], ["n1", "n2"]) { $0.hasDisks = true }
        #expect(cluster.set("old", "value", on: "n1") == "done")
        cluster.crash("n1")
        cluster.run(milliseconds: 3000)
        #expect(cluster.set("new", "value", on: "n2") == "done")
        cluster.crash("n2")
        cluster.start("n1")
        cluster.run(milliseconds: 3000)
        #expect(cluster.get("old", on: "n1") != "value", "it waits for n2")
        #expect(cluster.recover(1, without: "n2", on: "n1").contains("OLDER ones, from the copy of n1"))
        #expect(cluster.run(atMost: 10_000) { cluster.get("old", on: "n1") == "value" }, story(cluster))
        #expect(cluster.get("new", on: "n1") == "nothing")
        #expect(
            cluster.reports.contains {
                if case .lost([1], let loss) = $0.event {
                    loss.nodes == ["n2"] && loss.kind == .olderCopy
                } else {
                    false
                }
            }
        )
        cluster.replaceDisk("n2")
        cluster.start("n2")
        #expect(cluster.run(atMost: 10_000) { cluster.isSettled(map) }, story(cluster))
        #expect(cluster.get("old", on: "n2") == "value")
    }

    /// What a joining node has copied, and the rest of its own disk, are all that is left.
    @Test(arguments: 1...20) func aJoiningNodeGoesOnWithItsDisk(round: Int) throws {
        let (cluster, _) = try makeCluster([["n1", "n2"]], ["n1", "n2"]) { $0.hasDisks = true }
        for number in 0..<200 { #expect(cluster.set("k\(number)", "old", on: "n1") == "done") }
        cluster.run(milliseconds: 30_000)
        cluster.crash("n1")
        cluster.run(milliseconds: 3000)
        for number in 0..<100 { #expect(cluster.set("k\(number)", "new", on: "n2") == "done") }
        cluster.start("n1")
        cluster.run(milliseconds: UInt64(10 * round))
        let isBack = cluster.processes["n1"]?.node.state(of: 1) == .serving
        cluster.crash("n2")
        cluster.run(milliseconds: 5000)
        if !isBack { _ = cluster.recover(1, without: "n2", on: "n1") }
        #expect(cluster.run(atMost: 20_000) { cluster.get("k150", on: "n1") == "old" }, story(cluster))
        for number in 0..<100 {
            let value = cluster.get("k\(number)", on: "n1")
            #expect(value == "new" || !isBack && value == "old", story(cluster))
        }
    }

    /// R10: n2 left first, so n1 alone has all records. However often n1 starts without them, n2's disk is kept.
    @Test(arguments: [false, true]) func aBadDiskOfTheLastMemberWaitsForOlderOnes(isDamaged: Bool) throws {
        let (cluster, map) = try makeCluster([["n1", "n2"]], ["n1", "n2"]) {
            $0.hasDisks = true
            $0.unaskedCheckpoints = []
        }
        #expect(cluster.set("key", "precious", on: "n1") == "done")
        cluster.crash("n2")
        cluster.run(milliseconds: 3000)
        #expect(cluster.set("later", "value", on: "n1") == "done")
        cluster.crash("n1")
        if isDamaged { try cluster.damage("precious", on: "n1") } else { cluster.replaceDisk("n1") }
        for _ in 1...2 {
            cluster.crash("n1")
            cluster.start("n1")
            cluster.run(milliseconds: 5000)
            #expect(cluster.processes["n1"]?.node.state(of: 1) == .waiting, story(cluster))
        }
        cluster.start("n2")
        cluster.run(milliseconds: 1000)
        #expect(cluster.recover(1, without: "", on: "n2").contains("from the copy of n2"))
        #expect(cluster.run(atMost: 10_000) { cluster.isSettled(map) }, story(cluster))
        #expect(cluster.get("key", on: "n1") == "precious", story(cluster))
        #expect(cluster.reports.contains { if case .lost = $0.event { true } else { false } })
    }

    @Test(arguments: [Int64(-600_000), 600_000]) func timesToLiveOutliveAClockThatWasCorrected(error: Int64) throws {
        let (cluster, map) = try makeCluster([["n1"]], ["n1"]) {
            $0.hasDisks = true
            $0.unaskedCheckpoints = []
            $0.clocks["n1"] = MachineClock(offset: error)
        }
        #expect(cluster.set("before", "value", ttlMilliseconds: 20_000, on: "n1") == "done")
        cluster.clocks = [:]
        cluster.run(milliseconds: 2000)
        #expect(cluster.set("after", "value", ttlMilliseconds: 20_000, on: "n1") == "done")
        cluster.crash("n1")
        cluster.start("n1")
        #expect(cluster.run(atMost: 10_000) { cluster.isSettled(map) }, story(cluster))
        for expected in ["value", "nothing"] {
            for key in ["before", "after"] { #expect(cluster.get(key, on: "n1") == expected) }
            cluster.run(milliseconds: 20_000)
        }
    }

    @Test(arguments: [Int64(-900), 900]) func aSmallCorrectionOfTheClockMovesNoLaterDeadline(error: Int64) throws {
        let (cluster, map) = try makeCluster([["n1"]], ["n1"]) {
            $0.hasDisks = true
            $0.unaskedCheckpoints = []
            $0.clocks["n1"] = MachineClock(offset: error)
        }
        cluster.clocks = [:]
        cluster.run(milliseconds: 2000)
        let end = cluster.now + 20_000
        #expect(cluster.set("lock", "value", ttlMilliseconds: 20_000, on: "n1") == "done")
        cluster.crash("n1")
        cluster.start("n1")
        #expect(cluster.run(atMost: 10_000) { cluster.isSettled(map) }, story(cluster))
        cluster.run(milliseconds: end - 200 - cluster.now)
        #expect(cluster.get("lock", on: "n1") == "value")
        cluster.run(milliseconds: 400)
        #expect(cluster.get("lock", on: "n1") == "nothing")
    }

    @Test(arguments: [false, true]) func recoverSaysThatTheOnlyCopyIsGivenUp(hasDisks: Bool) throws {
        let (cluster, _) = try makeCluster([["n1", "n2"]], ["n1", "n2"]) { $0.hasDisks = hasDisks }
        for name in ["n1", "n2"] { cluster.crash(name) }
        cluster.replaceDisk("n1")
        cluster.start("n1")
        cluster.run(milliseconds: 3000)
        if hasDisks { #expect(cluster.recover(1, without: "n2", on: "n1").contains("the missing disk of n1")) }
        #expect(cluster.recover(1, without: hasDisks ? "" : "n2", on: "n1").contains("all of its records are lost"))
    }

    @Test func aNodeThatHasJustComeBackIsNotGivenUp() throws {
        let (cluster, _) = try makeCluster([["n1", "n2"]], ["n1", "n2"]) { $0.hasDisks = true }
        cluster.cutPower(["n1", "n2"])
        cluster.start("n1")
        cluster.run(milliseconds: 3000)
        cluster.cut(Link("n1", "n2"), holds: true)
        cluster.start("n2")
        cluster.run(milliseconds: 50)
        #expect(cluster.recover(1, without: "n2", on: "n1").contains("has just started"))
    }

    /// R14: as the last member, n2 would be the only disk that counts.
    @Test func aNodeWhoseDiskFailsBecomesNoMember() throws {
        let (cluster, _) = try makeCluster([["n1"]], ["n1", "n2"]) { $0.hasDisks = true }
        #expect(cluster.set("key", "value", on: "n1") == "done")
        cluster.setDiskFaults("n2", failures: 1, isFull: false)
        let next = try makeMap([["n2"]])
        cluster.publish(next)
        cluster.run(milliseconds: 3000)
        #expect(cluster.processes["n2"]?.node.state(of: 1) != .serving)
        cluster.mendDisks()
        // R17: the disk is on probation for a minute.
        #expect(cluster.run(atMost: 70_000) { cluster.isSettled(next) }, story(cluster))
        cluster.cutPower(["n2"])
        cluster.start("n2")
        #expect(cluster.run(atMost: 10_000) { cluster.get("key", on: "n2") == "value" }, story(cluster))
    }

    /// R14
    @Test(arguments: [nil, Ablation.kept]) func aReplicaFlushesItsCopyBeforeItIsAMember(without rule: Ablation?) throws
    {
        let story = try Story(["n1"], others: ["n2"], without: rule) { $0.hasDisks = true }
        story.cluster.hungDisks = ["n2"]
        story.cluster.publish(try makeMap([["n1", "n2"]]))
        story.cluster.run(milliseconds: 1000)
        #expect(story.members == (rule == nil ? ["n1"] : ["n1", "n2"]), story.log)
    }
}
