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

/// The registry is lost, and rebuilt from the nodes (R19); machines and disks come back from snapshots.
@Suite(.slow) struct RebuildStoryTests {
    private static let all = ["n1", "n2", "n3"]

    private func story(without rule: Ablation? = nil, _ configure: (SimulatedCluster) -> Void = { _ in }) throws
        -> Story
    {
        let story = try Story(Self.all, without: rule) {
            $0.hasDisks = true
            configure($0)
        }
        #expect(story.cluster.set("key", "old", on: "n1") == "done")
        return story
    }

    /// - Returns: "done", "doubtful", or the error.
    private func rebuild(_ story: Story, at name: String = "n3", without lost: [String] = []) -> String {
        var outcome: String?
        story.cluster.rebuildRegistry(at: name, without: lost) { result in
            switch result {
            case .success(let response): outcome = response.doubtfulShards.isEmpty ? "done" : "doubtful"
            case .failure(let error): outcome = error.message
            }
        }
        _ = story.cluster.run(atMost: 20_000) { outcome != nil }
        story.cluster.run(milliseconds: 100)
        return outcome ?? "no answer"
    }

    private func settle(_ story: Story, sourceLocation: SourceLocation = #_sourceLocation) {
        let isSettled = story.cluster.run(atMost: 20_000) { story.cluster.isSettled(story.map) }
        #expect(isSettled, story.log, sourceLocation: sourceLocation)
    }

    @Test func aSoundRegistryIsNotRebuilt() throws {
        let story = try story()
        let view = story.view
        #expect(rebuild(story).contains("is healthy") && story.view == view)
    }

    @Test(arguments: [false, true]) func runningNodesGoOnAndFailOver(hasBackup: Bool) throws {
        let story = try story()
        let (cluster, backup) = (story.cluster, story.cluster.registry.table)
        story.restart(["n2"])
        cluster.loseRegistry(leaving: hasBackup ? backup : RegistryTable())
        #expect(cluster.set("key", "new", on: "n1") == "done")
        #expect(rebuild(story) == "done", story.log)
        #expect(Set(story.members) == Set(Self.all) && cluster.losses.isEmpty, "no replica had to copy anything")
        cluster.crash("n1")
        story.waitForMembers(story.members.filter { $0 != "n1" })
        #expect(cluster.get("key", on: "n2") == "new")
        #expect(cluster.set("key", "newer", on: "n3") == "done")
    }

    /// As after a typing error in its --registry.
    @Test func aNodeThatWaitsAloneIsDropped() throws {
        let story = try story()
        story.cluster.registry.cutOff = ["n1"]
        story.cluster.crash("n1")
        story.cluster.start("n1")
        story.cluster.processes["n1"]?.node.recallRegistry()
        story.waitForMembers(["n2", "n3"])
    }

    /// The registry takes the registration of n1, and is lost before any node has read that.
    @Test func aProcessWhoseRegistrationIsLostStartsAgain() throws {
        let story = try story()
        let (cluster, revision) = (story.cluster, story.cluster.registry.table.revision)
        cluster.registry.delayMilliseconds = 20...20
        cluster.crash("n1")
        cluster.start("n1")
        #expect(cluster.run(atMost: 100) { cluster.registry.table.revision > revision })
        cluster.loseRegistry()
        #expect(rebuild(story) == "done", story.log)
        settle(story)
    }

    @Test func theDisksAloneAreEnough() throws {
        let story = try story()
        story.cluster.loseRegistry()
        story.cluster.cutPower(Self.all)
        for name in Self.all { story.cluster.start(name) }
        story.cluster.run(milliseconds: 500)
        #expect(rebuild(story) == "done", story.log)
        settle(story)
        #expect(story.cluster.get("key", on: "n1") == "old" && story.cluster.view(of: 1)?.loss == nil)
    }

    /// Waiting for n2 would gain nothing, because its disk can never return.
    @Test func aShardDoesNotWaitForAMemberWhoseDiskWasAbandoned() throws {
        let story = try story()
        let cluster = story.cluster
        cluster.exit("n3")
        story.waitForMembers(["n1", "n2"])
        #expect(cluster.set("key", "new", on: "n1") == "done")
        cluster.loseRegistry()
        for name in ["n1", "n2"] { cluster.crash(name) }
        for name in ["n1", "n3"] { cluster.start(name) }
        cluster.run(milliseconds: 2000)
        #expect(rebuild(story, at: "n1", without: ["n2"]) == "done", story.log)
        story.waitForMembers(["n1", "n3"])
        #expect(cluster.run(atMost: 20_000) { cluster.get("key", on: "n3") == "new" }, story.log)
        #expect(cluster.view(of: 1)?.loss == nil)
    }

    /// n3 still runs, and takes itself for a member. Only the others' disks know that it was dropped.
    @Test func aViewThatOnlyDisksRememberCounts() throws {
        let story = try story()
        story.isolate("n3")
        story.waitForMembers(["n1", "n2"])
        #expect(story.cluster.set("key", "new", on: "n1") == "done")
        story.cluster.loseRegistry()
        story.cluster.cutPower(["n1", "n2"], duringFlush: false)
        for name in ["n1", "n2"] { story.cluster.start(name) }
        story.cluster.mendAll()
        story.cluster.registry.cutOff = []
        story.cluster.run(milliseconds: 500)
        #expect(rebuild(story) == "done", story.log)
        settle(story)
        #expect(story.cluster.get("key", on: "n3") == "new" && story.cluster.view(of: 1)?.loss == nil)
    }

    @Test(arguments: [nil, Ablation.generation]) func aSilentNodeMustBeNamedAndJoinsAnew(without rule: Ablation?) throws
    {
        let story = try story(without: rule)
        let cluster = story.cluster
        cluster.loseRegistry()
        cluster.crash("n1", isDark: true)
        #expect(rebuild(story).contains("add --without n1"))
        #expect(rebuild(story, without: ["n1", "n2"]).contains("n2 is responding"))
        #expect(rebuild(story, without: ["n1"]) == "done", story.log)
        story.waitForMembers(["n2", "n3"])
        #expect(cluster.get("key", on: "n2") == "old" && cluster.view(of: 1)?.loss == nil)

        cluster.start("n1")
        cluster.run(milliseconds: 1000)
        #expect((cluster.processes["n1"] == nil) == (rule == nil))
        cluster.crash("n1")
        cluster.replaceDisk("n1")
        cluster.start("n1")
        settle(story)
    }

    /// The registry that has left n1 out is lost too, so only the other nodes can tell that its disk is outdated.
    @Test func aNodeThatWasLeftOutStaysOutAfterTheNextRebuild() throws {
        let story = try story()
        let cluster = story.cluster
        cluster.loseRegistry()
        cluster.crash("n1", isDark: true)
        #expect(rebuild(story, without: ["n1"]) == "done", story.log)
        story.waitForMembers(["n2", "n3"])
        #expect(cluster.set("key", "new", on: "n2") == "done")
        cluster.loseRegistry()
        cluster.start("n1")
        cluster.run(milliseconds: 500)
        #expect(rebuild(story, at: "n1").contains("rebuilt without n1"), story.log)
        #expect(rebuild(story) == "done", story.log)
        #expect(cluster.run(atMost: 5000) { cluster.processes["n1"] == nil }, story.log)
        #expect(cluster.get("key", on: "n2") == "new" && cluster.view(of: 1)?.loss == nil)
    }

    /// Two hosts boot before their volumes are mounted. A rebuild would give up those disks, and perhaps all records.
    @Test(arguments: [false, true]) func aNodeWithoutItsDiskMustBeNamed(areDisksLost: Bool) throws {
        let story = try story()
        let (cluster, names) = (story.cluster, ["n1", "n2"])
        cluster.loseRegistry()
        cluster.cutPower(names, duringFlush: false)
        for name in names {
            cluster.unmount(name)
            cluster.start(name)
        }
        cluster.run(milliseconds: 500)
        #expect(rebuild(story).hasSuffix("abandon that disk, and add --without n1 --without n2"), story.log)
        if areDisksLost {
            #expect(rebuild(story, without: names) == "doubtful", story.log)
        } else {
            for name in names {
                cluster.crash(name)
                cluster.mount(name)
                cluster.start(name)
            }
            cluster.run(milliseconds: 500)
            #expect(rebuild(story) == "done", story.log)
        }
        settle(story)
        #expect(cluster.get("key", on: "n1") == "old" && (cluster.view(of: 1)?.loss != nil) == areDisksLost)
    }

    /// n1 and n2 have run with empty volumes, which are given up. Their own disks are back, with the newest write.
    @Test func aRecoveryWaitsForDisksThatHaveReturned() throws {
        let story = try story()
        let (cluster, names) = (story.cluster, ["n1", "n2"])
        story.isolate("n3")
        story.waitForMembers(names)
        #expect(cluster.set("key", "new", on: "n1") == "done")
        cluster.cutPower(names, duringFlush: false)
        cluster.mendAll()
        cluster.registry.cutOff = []
        for name in names {
            cluster.unmount(name)
            cluster.start(name)
        }
        cluster.run(milliseconds: 1000)
        cluster.loseRegistry()
        for name in names {
            cluster.crash(name)
            cluster.mount(name)
            cluster.start(name)
        }
        cluster.run(milliseconds: 500)
        cluster.rebuildRegistry(at: "n3", without: names) { _ in for name in names { cluster.hang(name) } }
        cluster.run(milliseconds: 8000)
        for name in names { cluster.resume(name) }
        settle(story)
        #expect(cluster.get("key", on: "n3") == "new" && cluster.view(of: 1)?.loss?.kind == .olderCopy, story.log)
    }

    @Test func aRunningNodeThatWasLeftOutExits() throws {
        let story = try story()
        story.cluster.loseRegistry()
        story.cluster.hang("n1")
        #expect(rebuild(story, without: ["n1"]) == "done", story.log)
        story.cluster.registry.cutOff = ["n1"]
        story.cluster.resume("n1")
        #expect(story.cluster.run(atMost: 3000) { story.cluster.processes["n1"] == nil }, story.log)
    }

    /// The rebuild is interrupted after the promises. The old registry still works, and would drop n1.
    @Test(arguments: [nil, Ablation.generation]) func aPromiseSurvivesARestart(without rule: Ablation?) throws {
        let story = try story(without: rule)
        let (cluster, view) = (story.cluster, story.view)
        for name in Self.all {
            cluster.send(GetRegistryCopyRequest(generation: 1), from: name, to: name, timeoutMilliseconds: 1000) { _ in
            }
        }
        cluster.run(milliseconds: 100)
        cluster.cutPower(["n1"], duringFlush: false)
        cluster.start("n1")
        cluster.run(milliseconds: 5000)
        #expect((story.view == view) == (rule == nil), story.log)
        guard rule == nil else { return }
        #expect(rebuild(story) == "done", story.log)
        settle(story)
    }

    /// n3 cannot tell whether the others went on without it, so the loss is reported either way.
    @Test(arguments: [false, true]) func oneNodeOfThreeGoesOnAndReportsWhatMayBeLost(wasDropped: Bool) throws {
        let story = try story()
        let cluster = story.cluster
        if wasDropped {
            story.isolate("n3")
            story.waitForMembers(["n1", "n2"])
        }
        #expect(cluster.set("key", "new", on: "n1") == "done")
        let lastView = story.view
        cluster.loseRegistry()
        for name in ["n1", "n2"] {
            cluster.crash(name, isDark: true)
            cluster.replaceDisk(name)
        }
        cluster.mendAll()
        cluster.registry.cutOff = []
        #expect(rebuild(story, without: ["n1", "n2"]) == "doubtful", story.log)
        for name in ["n1", "n2"] { cluster.start(name) }
        settle(story)
        #expect(cluster.get("key", on: "n1") == (wasDropped ? "old" : "new"))
        #expect(cluster.view(of: 1)?.loss?.kind == .olderCopy && cluster.view(of: 1)?.logStart ?? 0 > lastView)
    }

    // MARK: Snapshots

    @Test func versionsGrowAfterSnapshotsOfWholeMachines() throws {
        let story = try story { cluster in
            for name in Self.all { cluster.setClock(of: name, offset: 1_800_000_000_000) }
        }
        let cluster = story.cluster
        let (registry, disks) = (cluster.registry.table, Self.all.map(cluster.snapshotDisk))
        for name in Self.all + Self.all { story.restart([name]) }
        let lastView = story.view
        for name in Self.all { cluster.crash(name) }
        cluster.run(milliseconds: 60_000)
        cluster.registry.table = registry
        for restore in disks { restore() }
        story.restart(Self.all)
        #expect(cluster.view(of: 1)?.logStart ?? 0 > lastView, story.log)
    }

    @Test func oneClockThatIsAheadRaisesNoViewNumber() throws {
        let story = try story()
        story.cluster.crash("n1")
        story.cluster.setClock(of: "n1", offset: 1_900_000_000_000)
        story.restart(Self.all)
        #expect(story.view < 100, story.log)
    }

    /// The disk has the very position from which the shard was last recovered, but a later process has written to it.
    @Test func aDiskFromBeforeTheLastStartIsNoticed() throws {
        let story = try Story(["n1"]) { $0.hasDisks = true }
        let cluster = story.cluster
        #expect(cluster.set("key", "old", on: "n1") == "done")
        cluster.exit("n1")
        let restore = cluster.snapshotDisk(of: "n1")
        story.restart(["n1"])
        #expect(cluster.set("key", "new", on: "n1") == "done")
        cluster.exit("n1")
        restore()
        cluster.start("n1")
        cluster.run(milliseconds: 5000)
        let kinds = cluster.processes["n1"]?.node.problems.map(\.kind.rawValue)
        #expect(kinds == ["disks_missing", "disk_damaged"], story.log)
        #expect(cluster.recover(1, without: "", on: "n1").contains("continues with"))
    }

    /// The same processes have written the snapshots and the later views.
    @Test func disksFromBeforeACommittedViewAreNoticed() throws {
        let story = try story()
        let cluster = story.cluster
        let disks = Self.all.map(cluster.snapshotDisk)
        for order in [["n2", "n1", "n3"], Self.all] {
            cluster.publish(try makeMap([order]))
            story.waitForMembers(order)
            #expect(cluster.set("key", "new", on: "n1") == "done")
        }
        for name in Self.all { cluster.crash(name) }
        for restore in disks { restore() }
        for name in Self.all { cluster.start(name) }
        cluster.run(milliseconds: 5000)
        #expect(cluster.processes["n1"]?.node.problems.map(\.kind.rawValue) == ["disks_missing"], story.log)
    }
}
