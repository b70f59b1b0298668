import KVCore
import KVMembership
import KVMetadata
import KVNode
import KVShardMap
import KVStatus
import KVStorage
import KVWire
import Simulation
import TestTiers
import Testing

/// R9, R13, R16: a repair harms neither the healthy nodes nor the last copy.
@Suite(.slow) struct RepairStoryTests {
    private static let all = ["n1", "n2", "n3"]
    private var all: [String] { Self.all }

    private func story(without rule: Ablation? = nil, _ configure: (SimulatedCluster) -> Void = { _ in }) throws
        -> Story
    {
        try Story(all, without: rule) {
            $0.hasDisks = true
            $0.unaskedCheckpoints = []
            configure($0)
        }
    }

    private func cutPower(replacing lost: [String] = [], thenStart names: [String], _ story: Story) {
        for name in all { story.cluster.crash(name, isDark: true) }
        for name in lost { story.cluster.replaceDisk(name) }
        story.cluster.hungDisks = []
        for name in names { story.cluster.start(name) }
    }

    /// Returns what a Get finds once these nodes are the members, or "waits" if they do not get there in time.
    private func outcome(on names: [String], within milliseconds: UInt64 = 10_000, _ story: Story) -> String {
        let before = story.view
        let resumes = story.cluster.run(atMost: milliseconds) {
            story.view > before && Set(story.members) == Set(names)
        }
        guard resumes else { return "waits" }
        story.cluster.run(milliseconds: 500)
        return story.cluster.get("key", on: names[0])
    }

    private func problems(on name: String, _ story: Story) -> [Problem] {
        story.cluster.processes[name]?.node.problems ?? []
    }

    private func writeCheckpoint(on name: String, _ story: Story) throws {
        let node = try #require(story.cluster.processes[name]?.node)
        var goesOn = node.advanceCheckpoint(isWanted: true)
        while goesOn { goesOn = node.advanceCheckpoint() }
    }

    // MARK: The disk's copy (R9)

    /// Only n1 and n2 have flushed "key". After a power cut n1 has won, and the others have begun to catch up.
    private func catchingUp(without rule: Ablation? = nil) throws -> Story {
        let story = try story(without: rule)
        story.cluster.hungDisks = ["n3"]
        #expect(story.cluster.set("key", "precious", ttlMilliseconds: 100_000, on: "n1") == "done", story.log)
        story.hold(.getShardContents)
        cutPower(thenStart: all, story)
        for name in ["n2", "n3"] { story.waitForJoining(name) }
        story.cluster.run(milliseconds: 1000)
        #expect(story.members == ["n1"], story.log)
        return story
    }

    @Test(arguments: [nil, Ablation.diskCopy], [false, true])
    func aDiskThatWasCatchingUpRecoversTheShard(without rule: Ablation?, keepsRunning: Bool) throws {
        let story = try catchingUp(without: rule)
        let cluster = story.cluster
        if keepsRunning {
            cluster.crash("n1")
            cluster.replaceDisk("n1")
            cluster.start("n1")
        } else {
            cutPower(replacing: ["n1"], thenStart: all, story)
        }
        cluster.network.holds = { _ in false }
        #expect(outcome(on: all, story) == (rule == nil ? "precious" : "waits"), story.log)
        guard rule == nil else { return }
        #expect(cluster.view(of: 1)?.loss == nil && all.allSatisfy { problems(on: $0, story).isEmpty }, story.log)
        // The value has kept its deadline.
        cluster.run(milliseconds: 80_000)
        #expect(cluster.get("key", on: "n1") == "precious", story.log)
        cluster.run(milliseconds: 20_000)
        #expect(cluster.get("key", on: "n1") == "nothing", story.log)
    }

    @Test func aShortStallOfTheOnlyMemberEndsNoCatchUp() throws {
        let story = try catchingUp()
        let before = story.view
        story.cluster.hang("n1")
        story.cluster.run(milliseconds: 2000)
        #expect(story.view == before, story.log)
        #expect(story.cluster.run(atMost: 10_000) { story.view > before }, story.log)
    }

    @Test(arguments: [nil, Ablation.carriedCopy]) func aCheckpointKeepsThatCopy(without rule: Ablation?) throws {
        let story = try catchingUp(without: rule)
        for _ in 1...2 { try writeCheckpoint(on: "n2", story) }
        story.cluster.network.holds = { _ in false }
        cutPower(replacing: ["n1"], thenStart: all, story)
        #expect(outcome(on: all, story) == (rule == nil ? "precious" : "waits"), story.log)
    }

    /// The first checkpoint does not fit. The second would leave out a copy that no recovery can need.
    @Test func aHolderKeepsThatCopyOnAFullDisk() throws {
        let story = try catchingUp()
        let cluster = story.cluster
        cluster.setDiskFaults("n2", failures: 0, isFull: true)
        try writeCheckpoint(on: "n2", story)
        #expect(problems(on: "n2", story).contains { $0.summary.contains("no room for a checkpoint") }, story.log)
        cluster.mendDisks()
        cluster.sleep(5000)
        try writeCheckpoint(on: "n2", story)
        cluster.network.holds = { _ in false }
        cutPower(replacing: ["n1"], thenStart: all, story)
        #expect(outcome(on: all, story) == "precious", story.log)
    }

    /// n3 was away during some writes. The power fails, and again while the nodes catch up.
    @Test(arguments: all) func thePowerMayFailAtAnyMomentOfACatchUpAndAnyDiskBeLost(lost: String) throws {
        for moment in 0... {
            let story = try story { $0.maxCopyPageBytes = 1 }
            let cluster = story.cluster
            for key in ["a", "b", "c", "key"] { #expect(cluster.set(key, "old", on: "n1") == "done") }
            cluster.exit("n3")
            story.waitForMembers(["n1", "n2"])
            #expect(cluster.delete("b", on: "n1") == "done" && cluster.set("key", "precious", on: "n1") == "done")
            cutPower(thenStart: all, story)
            #expect(cluster.run(atMost: 5000) { cluster.view(of: 1)?.joining.isEmpty == false }, story.log)
            cluster.run(milliseconds: UInt64(4 * moment))
            let isOver = cluster.view(of: 1)?.members.count ?? 0 > 1
            cluster.cutPower(all)
            cutPower(replacing: [lost], thenStart: all, story)
            #expect(outcome(on: all, story) == "precious" && cluster.get("b", on: "n3") == "nothing", story.log)
            #expect(cluster.view(of: 1)?.loss == nil, story.log)
            if isOver { return #expect(moment > 2) }
        }
    }

    /// Both members lose their disks while n3 has copied a part of what it had missed.
    @Test func anOperatorGetsTheConsistentCopyAndTheRestIsSaved() throws {
        let story = try story()
        let cluster = story.cluster
        #expect(cluster.set("key", "old", on: "n1") == "done")
        cluster.exit("n3")
        story.waitForMembers(["n1", "n2"])
        #expect(cluster.set("key", "missed", on: "n1") == "done")
        story.hold(.getShardContents)
        cluster.start("n3")
        story.waitForJoining("n3")
        #expect(cluster.set("other", "newest", on: "n1") == "done", story.log)
        cluster.run(milliseconds: 1000)
        cluster.network.holds = { _ in false }
        cutPower(replacing: ["n1", "n2"], thenStart: all, story)
        #expect(outcome(on: all, within: 3000, story) == "waits", story.log)
        _ = cluster.recover(1, without: "", on: "n3")
        #expect(outcome(on: all, story) == "old" && cluster.get("other", on: "n1") == "nothing", story.log)
        #expect(cluster.view(of: 1)?.loss?.kind == .olderCopy)
        #expect(try cluster.keysQuarantined(on: "n3") == ["other"])
    }

    // MARK: Memory (R13)

    private static let session = String(repeating: "x", count: 60_000)

    /// The keys of sessions that take 2 MiB of one shard.
    private func sessions(of shard: Int, in cluster: SimulatedCluster) -> [String] {
        Array((0...).lazy.map { "session\($0)" }.filter { cluster.shard(of: Array($0.utf8)) == shard }.prefix(32))
    }

    /// Sessions fill over half of the memory. While n3 is away, those of shard 1 make way for those of shard 2.
    @Test(arguments: [nil, Ablation.makingRoom])
    func aNodeThatReturnsAfterATurnoverStopsNoWrite(without rule: Ablation?) throws {
        let limit = 3 << 20
        let (cluster, map) = try makeCluster([all, all]) { cluster in
            cluster.hasDisks = true
            cluster.unaskedCheckpoints = []
            cluster.ablations = rule.map { [$0] } ?? []
            cluster.maxCopyPageBytes = 1
            for name in all { cluster.memoryLimits[name] = limit }
        }
        let (old, new) = (sessions(of: 1, in: cluster), sessions(of: 2, in: cluster))
        for key in old { #expect(cluster.set(key, Self.session, on: "n1") == "done") }
        cluster.exit("n3")
        cluster.run(milliseconds: 3000)
        for key in old { #expect(cluster.delete(key, on: "n1") == "done") }
        for key in new { #expect(cluster.set(key, Self.session, on: "n1") == "done") }
        // Shard 1 is the last to learn that its sessions are gone.
        cluster.network.holds = { $0.method == .getShardContents }
        cluster.start("n3")
        #expect(cluster.run(atMost: 5000) { map.shards.allSatisfy { cluster.view(of: $0)?.joining.count == 1 } })
        // Making room needs no registry.
        cluster.registry.cutOff = Set(all)
        cluster.release { ($0.request as? GetShardContentsRequest)?.shard == 1 }
        var peak = 0
        var outcomes: Set<String> = []
        let end = cluster.now + 3000
        while cluster.now < end {
            outcomes.insert(cluster.set("login\(cluster.now)", "", on: "n1"))
            peak = max(peak, cluster.processes["n3"]?.node.pool.allocatedBytes ?? 0)
        }
        let log = Comment(rawValue: cluster.events.suffix(60).joined(separator: "\n"))
        #expect((outcomes == ["done"] && peak < limit) == (rule == nil), "\(outcomes) \(peak)")
        cluster.registry.cutOff = []
        cluster.release()
        #expect(cluster.run(atMost: 20_000) { cluster.isSettled(map) }, log)
        for shard in 1...2 { #expect(cluster.contents(of: shard, on: "n3") == cluster.contents(of: shard, on: "n1")) }
    }

    /// Only n1's disk has the writes that replace all sessions. The old and the new ones do not fit together.
    @Test(arguments: [false, true]) func holdersMakeRoomAfterAPowerCut(losesWinner: Bool) throws {
        let story = try story { for name in all { $0.memoryLimits[name] = 3 << 20 } }
        let cluster = story.cluster
        let old = sessions(of: 1, in: cluster)
        for key in old + ["key"] { #expect(cluster.set(key, Self.session, on: "n1") == "done") }
        cluster.run(milliseconds: 500)
        cluster.hungDisks = ["n2", "n3"]
        for (client, key) in zip(UInt64(1)..., old) {
            story.ask(DeleteRequest(key: Array(key.utf8)), "n1")
            story.ask(story.request("new \(key)", Self.session, client: client), "n1")
        }
        let evictions = RareBranch.holderEvicts.count
        cutPower(thenStart: all, story)
        #expect(cluster.run(atMost: 10_000) { RareBranch.holderEvicts.count >= evictions + 2 }, story.log)
        if losesWinner { cutPower(replacing: ["n1"], thenStart: all, story) }
        let hasKey = outcome(on: all, story) == Self.session
        #expect(hasKey, story.log)
        #expect(cluster.contents(of: 1, on: "n3").count == old.count + 1)
        #expect(cluster.view(of: 1)?.loss == nil)
    }

    /// A checkpoint has written shard 1 when its sessions make way for those of shard 2.
    @Test func aCheckpointHoldsNoMoreThanARestartCan() throws {
        let (cluster, map) = try makeCluster([["n1"], ["n1"]], ["n1"]) { cluster in
            cluster.hasDisks = true
            cluster.memoryLimits["n1"] = 3 << 20
        }
        let (old, new) = (sessions(of: 1, in: cluster), sessions(of: 2, in: cluster))
        for key in old { #expect(cluster.set(key, Self.session, on: "n1") == "done") }
        cluster.run(milliseconds: 1000)
        cluster.flushesUnasked = false
        let node = try #require(cluster.processes["n1"]?.node)
        let slices = node.checkpointSlices.count
        // Each slice has two of the sessions.
        while node.checkpointSlices.count < slices + old.count / 2 { _ = node.advanceCheckpoint(isWanted: true) }
        for key in old { #expect(cluster.delete(key, on: "n1") == "done") }
        for key in new { #expect(cluster.set(key, Self.session, on: "n1") == "done") }
        while node.advanceCheckpoint() {}
        cluster.exit("n1")
        cluster.start("n1")
        #expect(cluster.run(atMost: 5000) { cluster.isSettled(map) })
        #expect(cluster.contents(of: 2, on: "n1").count == new.count)
    }

    /// S8: the first two copies have the turns, and get no page.
    @Test func aCopyThatWaitsForItsTurnCollectsNoTombstones() throws {
        let (cluster, _) = try makeCluster(Array(repeating: ["n1"], count: 3), ["n1", "n2"]) {
            $0.copyTimeoutMilliseconds = 200_000
        }
        cluster.network.holds = { $0.method == .getShardContents }
        cluster.publish(try makeMap(Array(repeating: ["n2"], count: 3)))
        cluster.run(milliseconds: 1000)
        for shard in 1...3 {
            let key = sessions(of: shard, in: cluster)[0]
            #expect(cluster.set(key, "value", on: "n1") == "done")
            #expect(cluster.delete(key, on: "n1") == "done")
        }
        cluster.run(milliseconds: 100_000)
        #expect(cluster.status(of: "n2")?.shards.map(\.tombstones).sorted() == [0, 1, 1])
    }

    @Test func aStallCostsANearlyFullNodeNoCopy() throws {
        let story = try Story(all)
        let cluster = story.cluster
        for key in sessions(of: 1, in: cluster) { #expect(cluster.set(key, Self.session, on: "n1") == "done") }
        for pool in cluster.processes.values.map(\.node.pool) { pool.limitBytes = pool.allocatedBytes * 100 / 93 }
        cluster.run(milliseconds: 500)
        let before = cluster.copiedRecords
        cluster.hang("n3")
        story.waitForMembers(["n1", "n2"])
        cluster.resume("n3")
        story.waitForMembers(all)
        #expect(cluster.copiedRecords == before)
    }

    @Test func aNodeThatIsTooSmallStopsNoWrite() throws {
        let story = try Story(["n1", "n2"], others: ["n3"]) { $0.memoryLimits["n3"] = 2 << 20 }
        let cluster = story.cluster
        for index in 1...36 { #expect(cluster.set("session\(index)", Self.session, on: "n1") == "done") }
        cluster.publish(try makeMap([all]))
        let end = cluster.now + 3000
        while cluster.now < end {
            #expect(cluster.set("login\(cluster.now)", "", on: "n1") == "done", story.log)
            cluster.run(milliseconds: 50)
        }
        #expect(story.members == ["n1", "n2"], story.log)
    }

    @Test func aWriteOutlastsAFullMemberThatHasFallenSilent() throws {
        let story = try Story(all) { $0.memoryLimits["n3"] = 1 << 20 }
        let cluster = story.cluster
        for key in sessions(of: 1, in: cluster) {
            _ = cluster.set(key, Self.session, on: "n1")
            cluster.run(milliseconds: 300)
        }
        #expect(cluster.set("login", "new", on: "n1").contains("memory limit"), story.log)
        cluster.registry.cutOff = Set(all)
        cluster.hang("n3")
        cluster.run(milliseconds: 1000)
        let answer = Story.Answer<MutationResponse>()
        let request = SetRequest(key: Array("login".utf8), value: [1])
        cluster.send(request, from: "client", to: "n1", isRouted: true, timeoutMilliseconds: 10_000) {
            answer.result = $0
        }
        cluster.run(milliseconds: 500)
        cluster.registry.cutOff = []
        #expect(cluster.run(atMost: 10_000) { answer.response != nil }, story.log)
    }

    @Test(arguments: [["n1", "n3"], ["n3", "n1"]])
    func aFullMemberAsksForARetryOnlyWhileItCatchesUp(owners: [String]) throws {
        let (cluster, map) = try makeCluster([owners, ["n1", "n2"]])
        cluster.run(milliseconds: 5000)
        let keys = sessions(of: 1, in: cluster)
        for key in keys.dropFirst() { #expect(cluster.set(key, Self.session, on: owners[0]) == "done") }
        cluster.network.holds = { $0.method == .getShardContents }
        cluster.publish(try makeMap([owners, all]))
        #expect(cluster.run(atMost: 5000) { cluster.view(of: 2)?.joining.isEmpty == false })
        cluster.processes["n3"]?.node.pool.limitBytes = 1 << 20
        cluster.run(milliseconds: 500)
        let large = String(repeating: "x", count: 500_000)
        #expect(cluster.set(keys[0], large, on: owners[0]).contains("is catching up: retry"))
        cluster.publish(map)
        cluster.run(milliseconds: 5000)
        #expect(cluster.set(keys[0], large, on: owners[0]).contains("memory limit"))
    }

    /// L1: the lock is free all along, but n3 has no memory for it while it catches up.
    @Test(arguments: [false, true]) func waitersKeepTheirPlacesWhileAMemberIsFull(isRouted: Bool) throws {
        let (cluster, _) = try makeCluster([["n1", "n3"], ["n1", "n2"]])
        cluster.run(milliseconds: 5000)
        let keys = sessions(of: 1, in: cluster)
        for key in keys.dropFirst() { #expect(cluster.set(key, Self.session, on: "n1") == "done") }
        cluster.network.holds = { $0.method == .getShardContents }
        cluster.publish(try makeMap([["n1", "n3"], all]))
        #expect(cluster.run(atMost: 5000) { cluster.view(of: 2)?.joining.isEmpty == false })
        cluster.processes["n3"]?.node.pool.limitBytes = 1 << 20
        cluster.run(milliseconds: 500)
        var outcomes: [String] = []
        for owner in ["a", "b", "c"] {
            var lock = LockRequest(key: Array(keys[0].utf8), owner: Array(owner.utf8), ttlMilliseconds: 200)
            lock.waitMilliseconds = 5000
            cluster.send(lock, from: owner, to: "n1", isRouted: isRouted, timeoutMilliseconds: 10_000) { result in
                outcomes.append((try? result.get())?.isConditionFailed == false ? owner : "\(result)")
            }
            cluster.run(milliseconds: 130)
        }
        #expect(outcomes == [])
        cluster.processes["n3"]?.node.pool.limitBytes = 0
        cluster.run(milliseconds: 1500)
        #expect(outcomes == ["a", "b", "c"])
    }

    // MARK: Returning disks (R16)

    /// The power fails during a rolling restart. The disk of n1 returns without the last write, and n2 boots late.
    @Test(arguments: [nil, Ablation.secondVoucher]) func oneOfTwoMembersWaitsForTheOther(without rule: Ablation?) throws
    {
        let story = try story(without: rule)
        let cluster = story.cluster
        cluster.exit("n3")
        story.waitForMembers(["n1", "n2"])
        cluster.run(milliseconds: 2000)
        let rollBack = cluster.snapshotDisk(of: "n1")
        #expect(cluster.set("key", "precious", on: "n1") == "done")
        cutPower(thenStart: [], story)
        rollBack()
        for name in ["n1", "n3"] { cluster.start(name) }
        #expect(outcome(on: ["n1", "n3"], within: 45_000, story) == (rule == nil ? "waits" : "nothing"), story.log)
        cluster.start("n2")
        #expect(outcome(on: all, story) == (rule == nil ? "precious" : "nothing"), story.log)
    }

    /// As before, but n3 is a member whose disk lags behind, so that two members agree.
    @Test(arguments: [(nil, 1), (nil, 6), (Ablation.savedWrites, 1)])
    func aDiskThatReturnsAfterARollbackSavesItsWritesAndReportsTheLoss(without rule: Ablation?, powerCuts: Int) throws {
        let story = try story(without: rule)
        let cluster = story.cluster
        #expect(cluster.set("untouched", "old", on: "n1") == "done")
        cluster.run(milliseconds: 2000)
        cluster.hungDisks = ["n3"]
        let rollBack = cluster.snapshotDisk(of: "n1")
        #expect(cluster.set("key", "precious", on: "n1") == "done")
        cluster.run(milliseconds: 2000)
        cutPower(thenStart: [], story)
        rollBack()
        for _ in 1...powerCuts {
            cutPower(thenStart: ["n1", "n3"], story)
            #expect(outcome(on: ["n1", "n3"], within: 45_000, story) == "nothing", story.log)
        }
        cluster.start("n2")
        #expect(outcome(on: all, story) == "nothing", story.log)
        cluster.run(milliseconds: 1000)
        #expect(try cluster.keysQuarantined(on: "n2") == (rule == nil ? ["key"] : []))
        guard rule == nil else { return }
        #expect(problems(on: "n1", story).map(\.kind) == [.recordsLost], story.log)
        #expect(problems(on: "n2", story).contains { $0.remedy.contains("--if-older data/set-aside-*-after-*") })
    }

    /// Only n1 has flushed a write, which nobody was told of, when the power fails. It boots late.
    @Test func anUncommittedWriteIsSavedWithoutAnAlarm() throws {
        let story = try story()
        let cluster = story.cluster
        #expect(cluster.set("key", "precious", on: "n1") == "done")
        cluster.run(milliseconds: 1000)
        cluster.hungDisks = ["n2", "n3"]
        let answer = story.ask(story.request("doubtful", "value"), "n1")
        cluster.run(milliseconds: 1500)
        #expect(answer.response == nil)
        cutPower(thenStart: ["n2", "n3"], story)
        #expect(outcome(on: ["n2", "n3"], within: 45_000, story) == "precious", story.log)
        cluster.start("n1")
        #expect(outcome(on: all, story) == "precious", story.log)
        cluster.run(milliseconds: 1000)
        #expect(try cluster.keysQuarantined(on: "n1") == ["doubtful"])
        #expect(problems(on: "n1", story).map(\.severity) == [.notice] && cluster.view(of: 1)?.loss == nil, story.log)
    }

    /// As before, but n1 has too little memory to join, evicts its copy, and restarts. The commits that it has seen
    /// meanwhile do not prove that the write on its disk was committed.
    @Test func commitsAfterACutReportNoLoss() throws {
        let story = try story { $0.memoryLimits["n1"] = 2 << 20 }
        let cluster = story.cluster
        #expect(cluster.set("key", "precious", on: "n1") == "done")
        cluster.run(milliseconds: 1000)
        cluster.hungDisks = ["n2", "n3"]
        story.ask(story.request("doubtful", "value"), "n1")
        cluster.run(milliseconds: 1500)
        cutPower(thenStart: ["n2", "n3"], story)
        #expect(outcome(on: ["n2", "n3"], within: 45_000, story) == "precious", story.log)
        for index in 1...36 { #expect(cluster.set("session\(index)", Self.session, on: "n2") == "done") }
        cluster.start("n1")
        story.waitForJoining("n1")
        cluster.run(milliseconds: 3000)
        #expect(cluster.events.contains { $0.contains("n1: evicted") }, story.log)
        cluster.exit("n1")
        cluster.start("n1")
        cluster.run(milliseconds: 3000)
        #expect(cluster.view(of: 1)?.loss == nil, story.log)
    }

    @Test func aDiskWithoutLostWritesSavesNothing() throws {
        let story = try story()
        let cluster = story.cluster
        #expect(cluster.set("key", "precious", on: "n1") == "done")
        cluster.run(milliseconds: 1000)
        cutPower(thenStart: ["n2", "n3"], story)
        #expect(outcome(on: ["n2", "n3"], within: 45_000, story) == "precious", story.log)
        cluster.start("n1")
        #expect(outcome(on: all, story) == "precious", story.log)
        #expect(all.allSatisfy { problems(on: $0, story).isEmpty }, story.log)
    }

    // MARK: Connections

    @Test(arguments: [nil, Ablation.detour])
    func aWriteIsForwardedWithoutANewConnection(without rule: Ablation?) throws {
        let story = try Story(["n1", "n2", "n3"], without: rule) { $0.trackConnections() }
        story.cluster.blockNewConnections(on: Link("n2", "n1"))
        #expect((story.cluster.set("key", "value", on: "n2") == "done") == (rule == nil), story.log)
    }
}
