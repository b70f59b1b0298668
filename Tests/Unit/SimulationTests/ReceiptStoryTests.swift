import KVClient
import KVCore
import KVMembership
import KVNode
import KVShardMap
import KVWire
import Simulation
import Testing

/// Rule S10. Without one of its clauses, a write ends on receipts, and a later read misses it.
@Suite struct ReceiptStoryTests {
    private let all = ["n1", "n2", "n3"]

    /// Sends a Set of the key `a` to n1.
    private func write(_ story: Story) -> SetRequest {
        let request = story.request("a", "1")
        story.ask(request, "n1")
        return request
    }

    /// Whether all followers of the current view send a receipt.
    private func hasReceipts(_ request: SetRequest, _ story: Story) -> Bool {
        var request = request
        request.view = story.view
        let answers = story.members.dropFirst().map { story.ask(ReplicateRequest(request, shard: 1), $0) }
        story.cluster.run(milliseconds: 50)
        return answers.allSatisfy { $0.response?.version.isNone == false }
    }

    /// What the disks have not flushed is gone, and so is all of one disk.
    private func cutPower(destroying name: String, _ story: Story) {
        let names = story.members
        for name in names { story.cluster.crash(name, isDark: true) }
        story.cluster.hungDisks = []
        story.cluster.replaceDisk(name)
        for name in names { story.cluster.start(name) }
        story.restart([])
    }

    @Test(arguments: ["n1", "n2", "n3"]) func aWriteThatEndsOnReceiptsOutlivesAnyDisk(name: String) throws {
        let story = try Story(all) { $0.hasDisks = true }
        story.cluster.hungDisks = ["n1"]
        story.cluster.network.holds = { $0.link.to == "n1" && $0.link.from != "client" }
        #expect(hasReceipts(write(story), story), story.log)
        #expect(all.allSatisfy { story.peek("a", on: $0) != "nothing" }, story.log)
        story.cluster.release()
        cutPower(destroying: name, story)
        #expect(story.cluster.get("a", on: "n1") == "1", story.log)
    }

    @Test(arguments: [nil, Ablation.receiptFlush]) func aReceiptWaitsForTheDisk(without rule: Ablation?) throws {
        let story = try Story(all, without: rule) { $0.hasDisks = true }
        story.cluster.hungDisks = ["n2", "n3"]
        #expect(hasReceipts(write(story), story) == (rule != nil), story.log)
        cutPower(destroying: "n1", story)
        #expect(story.cluster.get("a", on: "n1") == "nothing", story.log)
    }

    @Test(arguments: [nil, Ablation.receiptQuorum]) func oneFollowersDiskIsNotEnough(without rule: Ablation?) throws {
        let story = try Story(["n1", "n2"], without: rule) { $0.hasDisks = true }
        story.cluster.hungDisks = ["n1"]
        #expect(hasReceipts(write(story), story) == (rule != nil), story.log)
        cutPower(destroying: "n2", story)
        #expect(story.cluster.get("a", on: "n1") == "nothing", story.log)
    }

    /// n3 becomes a member before the entry reaches it.
    @Test(arguments: [nil, Ablation.receiptJoining]) func aJoiningReplicaMayLackIt(without rule: Ablation?) throws {
        let story = try Story(["n1", "n2"], others: ["n3"], without: rule)
        let cluster = story.cluster
        cluster.publish(try makeMap([all]))
        story.waitForJoining("n3")
        cluster.run(milliseconds: 3)
        cluster.registry.cutOff = ["n3"]
        cluster.run(milliseconds: 200)
        cluster.network.holds = { $0.hasEntries && $0.link.to == "n3" }
        #expect(hasReceipts(write(story), story) == (rule != nil), story.log)
        cluster.registry.cutOff = []
        #expect(cluster.run(atMost: 2000) { story.peek("a", on: "n3") == "nothing" }, story.log)
    }

    /// The new primary has not fetched the entry yet.
    @Test(arguments: [nil, Ablation.receiptView]) func aNewPrimaryMayLackIt(without rule: Ablation?) throws {
        let story = try Story(all, without: rule, isLocal: true)
        story.cluster.network.holds = {
            $0.isAppendEntries && $0.link.to == "n2" || $0.method == .gather && $0.isAnswer
        }
        let request = write(story)
        story.cluster.crash("n1")
        story.waitForMembers(["n2", "n3"])
        #expect(hasReceipts(request, story) == (rule != nil), story.log)
        #expect(story.cluster.run(atMost: 400) { story.peek("a", on: "n2") == "nothing" }, story.log)
    }

    /// Returns how long a Set takes, or nil if it takes longer than 200 ms.
    private func set(_ value: String, by client: LibraryClient, _ story: Story) -> UInt64? {
        let (request, start) = (SetRequest(key: Array("a".utf8), value: Array(value.utf8)), story.cluster.now)
        var milliseconds: UInt64?
        client.write(request, isDelete: false, timeoutMilliseconds: 3000) { _ in
            milliseconds = story.cluster.now - start
        }
        story.cluster.run(milliseconds: 200)
        return milliseconds
    }

    @Test(arguments: [false, true], [false, true]) func receiptsSaveOneHop(hasDisks: Bool, replicates: Bool) throws {
        let story = try Story(all) { $0.hasDisks = hasDisks }
        story.cluster.network.conditions.delayMilliseconds = 30...30
        let client = LibraryClient("c1", cluster: story.cluster, map: story.map, replicatesWrites: replicates)
        _ = set("the client learns the view", by: client, story)
        let milliseconds = try #require(set("1", by: client, story))
        #expect(milliseconds / 30 == (replicates ? 3 : 4), story.log)
    }

    #if ABLATIONS
        @Test(arguments: [false, true]) func theClientNeedsAllReceipts(isRuleOff: Bool) throws {
            let story = try Story(all)
            let client = LibraryClient("c1", cluster: story.cluster, map: story.map, replicatesWrites: true)
            if isRuleOff { client.leaveOut(.allReceipts) }
            _ = set("old", by: client, story)
            story.hold(.appendEntries, to: "n3")
            #expect((set("new", by: client, story) != nil) == isRuleOff, story.log)
            #expect(story.peek("a", on: "n3") == "old", story.log)
        }
    #endif
}
