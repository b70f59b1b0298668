import KVCore
import KVNode
import KVShardMap
import KVWire
import Simulation
import TestTiers
import Testing

/// Locks and fencing tokens across failovers, restarts and wrong clocks.
@Suite(.slow) struct LockStoryTests {
    private func acquire(_ story: Story, for client: UInt64, ttlMilliseconds: Int64 = 0) -> SetRequest {
        var request = story.request("lock", "\(client)", client: client)
        (request.condition, request.withVersion, request.ttlMilliseconds) = (.absent, true, ttlMilliseconds)
        return request
    }

    /// The primary dies when the first call has reached only n3. That node's tail reaches the new primary only after
    /// n3 was dropped, and a second call has got the lock.
    @Test func aLateAnswerOfADroppedReplicaTakesNoLock() throws {
        let story = try Story(["n1", "n2", "n3"])
        let cluster = story.cluster
        let owners = [1: story.members]
        cluster.publish(try ShardMap(numShards: 1, minMembers: 1, nodes: story.map.nodes, members: owners))
        cluster.run(milliseconds: 100)
        cluster.registry.cutOff = ["n3"]
        let (first, second) = (acquire(story, for: 1), acquire(story, for: 2))
        story.hold(.appendEntries, to: "n2")
        #expect(story.ask(first, "n1").result == nil)
        cluster.crash("n1")
        var hasAsked = false
        cluster.network.holds = { packet in
            if packet.method == .gather { hasAsked = true }
            return packet.link.from == "n1" || hasAsked && packet.link == Link("n3", "n2")
        }
        story.waitForMembers(["n2"])
        #expect(cluster.write(second, on: "n2") == "done")
        cluster.release()
        cluster.run(milliseconds: 300)
        #expect(cluster.write(first, on: "n2") == "condition failed", story.log)
        #expect(cluster.get("lock", on: "n2") == "2")
    }

    /// The first lock is only logged, and both replicas crash before it reaches a disk.
    @Test(arguments: [false, true]) func aTokenGrowsAfterACrashOfAll(hasDisks: Bool) throws {
        let story = try Story(["n1", "n2"]) {
            ($0.hasDisks, $0.isLevelLowered) = (hasDisks, true)
            $0.clocks = ["n1": MachineClock(offset: 60_000), "n2": MachineClock(offset: 60_000)]
        }
        let cluster = story.cluster
        func token(for client: UInt64) throws -> Version {
            var request = acquire(story, for: client)
            request.call = .none
            let answer = story.ask(request, story.members[0])
            _ = cluster.run(atMost: 3000) { answer.result != nil }
            let response = try #require(answer.response, story.log)
            #expect(!response.isConditionFailed)
            return response.version
        }
        cluster.flushesUnasked = false
        let first = try token(for: 1)
        (cluster.flushesUnasked, cluster.clocks) = (true, [:])
        story.restart(["n1", "n2"])
        #expect(try token(for: 2) > first)
    }

    /// n2 reads its disk while its clock is an hour ahead. The clock is corrected before n2 joins.
    @Test func aClockThatIsCorrectedDuringAStartEndsNoLock() throws {
        let story = try Story(["n1", "n2"]) { $0.hasDisks = true }
        let cluster = story.cluster
        #expect(cluster.write(acquire(story, for: 1, ttlMilliseconds: 3_630_000), on: "n1") == "done")
        cluster.run(milliseconds: 11_000)
        #expect(cluster.set("other", "value", on: "n1") == "done")
        cluster.run(milliseconds: 11_000)
        cluster.crash("n2")
        cluster.setClock(of: "n2", offset: 3_600_000)
        cluster.cut(Link("n2", "n1"), holds: false)
        cluster.start("n2")
        cluster.run(milliseconds: 500)
        cluster.setClock(of: "n2", offset: 0)
        cluster.mendAll()
        #expect(cluster.run(atMost: 20_000) { cluster.isSettled(story.map) }, story.log)
        cluster.run(milliseconds: 30_000)
        cluster.crash("n1")
        story.waitForMembers(["n2"])
        #expect(cluster.write(acquire(story, for: 2), on: "n2") == "condition failed", story.log)
    }

    /// A Set with a short time to live reaches only one replica, and nobody can take over for longer than a tombstone
    /// stays.
    @Test(arguments: ["n2", "n3"]) func replicasAgreeAfterALongOutageOfTheRegistry(missed: String) throws {
        let story = try Story(["n1", "n2", "n3"])
        let cluster = story.cluster
        #expect(cluster.set("key", "old", on: "n1") == "done")
        cluster.registry.cutOff = nil
        cluster.cut(Link("n1", missed), holds: false)
        var request = story.request("key", "new")
        request.ttlMilliseconds = 1000
        #expect(story.ask(request, "n1").result == nil)
        cluster.crash("n1")
        cluster.run(milliseconds: 130_000)
        cluster.registry.cutOff = []
        story.waitForMembers(["n2", "n3"])
        cluster.run(milliseconds: 3000)
        #expect(["n2", "n3", "n2", "n3"].allSatisfy { cluster.get("key", on: $0) == "nothing" }, story.log)
    }
}
