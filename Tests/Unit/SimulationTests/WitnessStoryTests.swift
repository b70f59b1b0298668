import KVClient
import KVCore
import KVNode
import KVWire
import Simulation
import Testing

/// The rules S10 to S13, and the client's rules. Each schedule ends well with its rule, and badly without it.
@Suite struct WitnessStoryTests {
    private let both = ["n1", "n2"]
    private let all = ["n1", "n2", "n3"]

    /// Only the witness has what the primary takes.
    private func story(without rule: Ablation?) throws -> Story {
        let story = try Story(both, without: rule, isLocal: true)
        story.hold(.store, .passOn)
        return story
    }

    private func failOver(_ story: Story) {
        story.cluster.crash("n1")
        story.waitForMembers(["n2"])
    }

    @Test(arguments: [nil, Ablation.witnessRead]) func aWitnessDoesNotAnswerWithTheOldValue(without rule: Ablation?)
        throws
    {
        let story = try story(without: rule)
        #expect(story.replicate(story.request("a", "1"), to: both))
        #expect((story.peek("a", on: "n2") == "nothing") == (rule != nil), story.log)
    }

    @Test(arguments: [nil, Ablation.replay]) func aNewPrimaryExecutesWhatItWitnessed(without rule: Ablation?) throws {
        let story = try story(without: rule)
        #expect(story.replicate(story.request("a", "1"), to: both))
        failOver(story)
        #expect((story.cluster.get("a", on: "n2") == "1") == (rule == nil), story.log)
    }

    /// The primary drops both witnesses, and then its machine is lost.
    @Test(arguments: [nil, Ablation.keptWitness]) func droppedWitnessesKeepTheirSets(without rule: Ablation?) throws {
        let story = try Story(all, without: rule, isLocal: true)
        #expect(story.cluster.set("a", "old", on: "n1") == "done")
        story.hold(.store, .passOn)
        #expect(story.replicate(story.request("a", "done"), to: all))
        #expect(story.replicate(story.request("b", "done", client: 3), to: all))
        loseThePrimary(story, witnesses: ["n2", "n3"])
        for name in ["n2", "n3"] {
            let values = ["a", "b"].map { story.cluster.get($0, on: name) }
            #expect(values == (rule == nil ? ["done", "done"] : ["old", "nothing"]), story.log)
        }
    }

    /// The map has moved the shard meanwhile, so a node without a copy leads the recovery.
    @Test func aRecoveryFetchesTheSetsOfOtherNodes() throws {
        let story = try Story(both, others: ["n3"], isLocal: true)
        let cluster = story.cluster
        story.hold(.store, .passOn)
        for (client, key) in ["a", "b"].enumerated() {
            #expect(story.replicate(story.request(key, key, client: UInt64(client) + 1), to: both))
        }
        cluster.hang("n2")
        story.waitForMembers(["n1"])
        cluster.crash("n1")
        cluster.publish(try makeMap([["n3"]]))
        cluster.network.holds = { $0.link.from == "n1" }
        cluster.resume("n2")
        story.waitForMembers(["n3"])
        cluster.run(milliseconds: 500)
        #expect(["a", "b"].map { cluster.get($0, on: "n3") } == ["a", "b"], story.log)
    }

    /// A witness that lacks the earlier write could not order the two.
    @Test(arguments: [nil, Ablation.witnessConflict]) func noSetOvertakesAWriteOfItsKey(without rule: Ablation?) throws
    {
        let story = try story(without: rule)
        story.ask(story.request("a", "earlier", client: 2), "n1")
        #expect(story.replicate(story.request("a", "later"), to: both) == (rule != nil), story.log)
    }

    /// Without the opening entry, a witness may lack the floor that follows a loss.
    @Test(arguments: [nil, Ablation.witnessView]) func aWitnessWaitsForTheOpeningEntry(without rule: Ablation?) throws {
        let story = try Story(all, without: rule, isLocal: true)
        story.hold(.store, to: "n3")
        story.cluster.crash("n1")
        story.waitForMembers(["n2", "n3"])
        story.cluster.run(milliseconds: 100)
        #expect(story.replicate(story.request("a", "1"), to: ["n2", "n3"]) == (rule != nil), story.log)
    }

    /// One replica only witnesses a Set. The other one has its entry, and a later write of the key.
    @Test(arguments: [("n2", false), ("n2", true), ("n3", false), ("n3", true)])
    func aKeptSetUndoesNoLaterWrite(_ later: (behind: String, isDelete: Bool)) throws {
        let story = try Story(all, isLocal: true)
        story.hold(.store, to: later.behind)
        #expect(story.replicate(story.request("a", "1"), to: all))
        if later.isDelete {
            story.ask(DeleteRequest(key: Array("a".utf8)), "n1")
        } else {
            story.ask(story.request("a", "2", client: 2), "n1")
        }
        loseThePrimary(story, witnesses: ["n2", "n3"])
        #expect(story.cluster.get("a", on: "n2") == (later.isDelete ? "nothing" : "2"), story.log)
    }

    @Test func timeRunsForTheSetsOfADroppedWitness() throws {
        let story = try story(without: nil)
        for (key, ttl, client): (String, Int64, UInt64) in [("short", 5000, 1), ("long", 60_000, 2)] {
            var request = story.request(key, "1", client: client)
            request.ttlMilliseconds = ttl
            #expect(story.replicate(request, to: both))
        }
        loseThePrimary(story, witnesses: ["n2"], after: 10_000)
        #expect(["short", "long"].map { story.cluster.get($0, on: "n2") } == ["nothing", "1"], story.log)
    }

    /// The witnesses stand still until they are dropped, learn of that, and then outlive the primary.
    private func loseThePrimary(_ story: Story, witnesses: [String], after milliseconds: UInt64 = 500) {
        let cluster = story.cluster
        for name in witnesses { cluster.hang(name) }
        story.waitForMembers(["n1"])
        story.hold(.store, .passOn, .getShardContents)
        for name in witnesses { cluster.resume(name) }
        cluster.run(milliseconds: milliseconds)
        cluster.crash("n1")
        cluster.network.holds = { $0.link.from == "n1" }
        #expect(cluster.run(atMost: 20_000) { Set(story.members) == Set(witnesses) }, story.log)
        cluster.run(milliseconds: 500)
    }

    /// A client's second Set says that its first one is closed.
    @Test(arguments: [nil, Ablation.replayOrder]) func aClientsSetsAreReplayedInOrder(without rule: Ablation?) throws {
        let story = try story(without: rule)
        #expect(story.replicate(story.request("a", "1", number: 1), to: both))
        #expect(story.replicate(story.request("b", "2", number: 2), to: both))
        failOver(story)
        #expect((story.cluster.get("a", on: "n2") == "1") == (rule == nil), story.log)
    }

    /// Two Sets of a key follow each other. A replay by their numbers would take the later one first.
    @Test(arguments: [nil, Ablation.witnessConflict]) func aWitnessKeepsOneSetOfAKey(without rule: Ablation?) throws {
        let story = try story(without: rule)
        #expect(story.replicate(story.request("a", "1", client: 1, number: 5), to: both))
        let isDone = story.replicate(story.request("a", "2", client: 2, number: 1), to: both)
        failOver(story)
        #expect(story.cluster.get("a", on: "n2") == "1" && isDone == (rule != nil), story.log)
    }

    /// A dropped primary takes a Set. Its old replica has a primary that the client does not know.
    @Test(arguments: [nil, Ablation.witnessView]) func aWitnessTakesNoSetOfAnOldView(without rule: Ablation?) throws {
        let story = try Story(both, others: ["n3"], without: rule)
        let old = story.view
        story.isolate("n1")
        story.waitForMembers(["n2"])
        story.cluster.publish(try makeMap([["n3", "n2"]]))
        story.waitForMembers(["n3", "n2"])
        story.cluster.run(milliseconds: 500)
        story.hold(.passOn)
        let isDone = story.replicate(story.request("a", "1"), to: both, view: old)
        #expect(story.cluster.get("a", on: "n3") == "nothing" && isDone == (rule != nil), story.log)
    }

    /// A transaction finds no b and writes a. A Set of b comes after it, and a read of a after that Set.
    @Test(arguments: [nil, Ablation.severalKeys]) func noSetOvertakesATransaction(without rule: Ablation?) throws {
        let story = try story(without: rule)
        let write = TransactRequest.Operation(request: .set(SetRequest(key: Array("a".utf8), value: Array("1".utf8))))
        let transaction = story.ask(TransactRequest(then: [read("b"), write]), "n1")
        let isDone = story.replicate(story.request("b", "2"), to: both)
        let seen = story.peek("a", on: "n2")
        story.cluster.release()
        story.cluster.run(milliseconds: 100)
        let response = try #require(transaction.response, story.log)
        #expect(response.results.first?.wasFound == false)
        #expect(seen == "nothing" && isDone == (rule != nil), story.log)
    }

    /// A transaction finds an uncommitted a and no b. A Set of b comes after it, and a read of a after that Set.
    @Test(arguments: [nil, Ablation.severalKeysRead])
    func noSetOvertakesATransactionThatOnlyReads(without rule: Ablation?) throws {
        let story = try story(without: rule)
        story.ask(story.request("a", "1"), "n1")
        let transaction = story.ask(TransactRequest(then: [read("a"), read("b")]), "n1")
        let isDone = story.replicate(story.request("b", "2", client: 2), to: both)
        let seen = story.peek("a", on: "n2")
        story.cluster.release()
        story.cluster.run(milliseconds: 100)
        let response = try #require(transaction.response, story.log)
        let found = response.results.map(\.wasFound)
        #expect(found == [true, false])
        #expect(seen == "nothing" && isDone == (rule != nil), story.log)
    }

    private func read(_ key: String) -> TransactRequest.Operation {
        TransactRequest.Operation(request: .get(GetRequest(key: Array(key.utf8))))
    }

    /// The witness passes a Set on, and the primary dies before the stream has brought it.
    @Test(arguments: [nil, Ablation.witnessKeeps]) func aWitnessKeepsWhatItHasPassedOn(without rule: Ablation?) throws {
        let story = try story(without: rule)
        #expect(story.replicate(story.request("a", "1"), to: both))
        story.cluster.run(milliseconds: 100)
        failOver(story)
        #expect(story.cluster.get("a", on: "n2") == (rule == nil ? "1" : "nothing"), story.log)
    }

    /// A client reaches only the witness, and gives up. The witness begins no scan while it keeps the Set.
    @Test(arguments: [nil, Ablation.witnessPasses]) func aWitnessPassesOnWhatThePrimaryMissed(without rule: Ablation?)
        throws
    {
        let story = try Story(both, without: rule)
        #expect(story.replicate(story.request("a", "1"), to: ["n2"]))
        story.cluster.run(milliseconds: 2000)
        let page = story.ask(GetShardContentsRequest(shard: 1), "n2").response
        #expect((page != nil) == (rule == nil), story.log)
        #expect(story.cluster.get("a", on: "n1") == (rule == nil ? "1" : "nothing"), story.log)
    }

    #if ABLATIONS
        @Test(arguments: [false, true]) func aSetIsDoneOnlyWhenAllHaveTakenIt(isRuleOff: Bool) throws {
            let story = try Story(both)
            let client = LibraryClient("c1", cluster: story.cluster, map: story.map, replicatesSets: true)
            if isRuleOff { client.leaveOut(.allWitness) }
            var ends: [WriteEnd] = []
            func set(_ value: String) {
                let request = SetRequest(key: Array("a".utf8), value: Array(value.utf8))
                client.write(request, isDelete: false, timeoutMilliseconds: 3000) { ends.append($0) }
                story.cluster.run(milliseconds: 100)
            }
            set("old")
            story.hold(.store, .replicateSet, to: "n2")
            set("new")
            #expect(story.peek("a", on: "n2") == "old" && ends.count == (isRuleOff ? 2 : 1), story.log)
        }

        /// A Set is on all disks, but its answer is lost with the shard's call table.
        @Test(arguments: [false, true]) func aCallInDoubtIsNotBegunAnew(isRuleOff: Bool) throws {
            let story = try Story(both) { $0.hasDisks = true }
            let cluster = story.cluster
            let client = LibraryClient("c1", cluster: cluster, map: story.map, replicatesSets: false)
            if isRuleOff { client.leaveOut(.onlyCopy) }
            cluster.network.holds = { $0.method == .store && $0.isAnswer }
            var end: WriteEnd?
            let request = SetRequest(key: Array("a".utf8), value: Array("1".utf8))
            client.write(request, isDelete: false, timeoutMilliseconds: 20_000) { end = $0 }
            cluster.run(milliseconds: 150)
            cluster.network.holds = { $0.link.from == "c1" }
            story.restart(both)
            #expect(cluster.get("a", on: "n1") == "1" && cluster.set("a", "2", on: "n1") == "done")
            cluster.release()
            #expect(cluster.run(atMost: 21_000) { end != nil })
            #expect(cluster.get("a", on: "n1") == (isRuleOff ? "1" : "2") && (end == .unknown) == !isRuleOff)
        }
    #endif
}
