import KVCore
import KVMembership
import KVMetadata
import KVNode
import KVRedisCommands
import KVRedisKeys
import KVReplica
import KVShardMap
import KVWire
import Simulation
import TestTiers
import Testing

/// What a watcher would be told without a rule.
@Suite(.slow) struct WatchStoryTests {
    private func poll(_ cursor: [UInt8], _ cluster: SimulatedCluster) throws -> WatchResponse {
        var answer: Result<WatchResponse, RPCError>?
        let request = WatchRequest(key: Array("k".utf8), isPrefix: true, cursor: cursor, waitMilliseconds: 50)
        cluster.send(request, from: "client", to: "n1", timeoutMilliseconds: 3000) { answer = $0 }
        _ = cluster.run(atMost: 4000) { answer != nil }
        return try #require(answer).get()
    }

    /// W2.
    @Test(arguments: [false, true]) func aChangeWaitsForItsCommit(isRuleOff: Bool) throws {
        let (cluster, _) = try makeCluster([["n1", "n2", "n3"]]) { $0.ablations = isRuleOff ? [.holdWatch] : [] }
        #expect(cluster.run(atMost: 20_000) { cluster.view(of: 1)?.primary?.node == "n1" })
        cluster.run(milliseconds: 1000)
        let cursor = try poll([], cluster).cursor
        cluster.network.holds = { $0.method == .appendEntries }
        cluster.send(SetRequest(key: Array("key".utf8)), from: "client", to: "n1", timeoutMilliseconds: 3000) { _ in }
        cluster.run(milliseconds: 20)
        #expect(try poll(cursor, cluster).changes.count == (isRuleOff ? 1 : 0))
    }

    /// W3.
    @Test(arguments: [false, true]) func aDeleteIsNotLeftOutSilently(isRuleOff: Bool) throws {
        let (cluster, _) = try makeCluster([["n1"]], ["n1"]) { $0.ablations = isRuleOff ? [.watchPurge] : [] }
        #expect(cluster.set("key", "value", on: "n1") == "done")
        let cursor = try poll([], cluster).cursor
        #expect(cluster.delete("key", on: "n1") == "done")
        cluster.run(milliseconds: 120_000)
        let response = try poll(cursor, cluster)
        #expect(response.changes.isEmpty && response.beginAgain == !isRuleOff)
    }

    /// R9: a node keeps no tombstones when it loads its disk, so its catch-up must copy them again.
    @Test func aWatchGoesOnAfterAllNodesHaveRestartedInTurn() throws {
        let story = try Story(["n1", "n2", "n3"]) { $0.hasDisks = true }
        let cluster = story.cluster
        #expect(cluster.set("key", "value", on: "n1") == "done")
        let cursor = try poll([], cluster).cursor
        #expect(cluster.delete("key", on: "n1") == "done")
        for number in 1...10 { #expect(cluster.set("other\(number)", "value", on: "n1") == "done") }
        cluster.run(milliseconds: 500)
        let before = cluster.copiedRecords
        for name in ["n3", "n2", "n1"] {
            story.restart([name])
            cluster.run(milliseconds: 500)
        }
        let response = try poll(cursor, cluster)
        #expect(!response.beginAgain && response.changes.map(\.deleted) == [true], story.log)
        #expect(cluster.copiedRecords - before == 3, "each node copies only the tombstone")
    }

    /// F4: the Redis port confirms a subscription when this watch is answered.
    @Test(arguments: [nil, Ablation.subscriberReports])
    func aSubscriptionIsConfirmedWhenTheOtherNodesKnowIt(without rule: Ablation?) throws {
        let story = try Story(["n1", "n2"], without: rule)
        story.hold(.reportSubscribers)
        story.cluster.processes["n2"]?.node.redis.subscribers.add(
            Subscriber(.pattern([42]), for: Listener(readPrefixes: [[]]))
        )
        let confirmation = story.ask(Feed.reports.request, "n2")
        #expect((confirmation.response == nil) == (rule == nil))
        story.cluster.release()
        story.cluster.run(milliseconds: 10)
        #expect(confirmation.response != nil)
    }

    @Test func anExpiryIsReportedAtOnceByAReplicaWithAFastClock() throws {
        let story = try Story(["n1", "n2"]) { $0.clocks["n2"] = MachineClock(pace: 1020) }
        // The background sweep would find one of these values soon enough, but not all.
        for life in [1000, 1300, 1600] as [Int64] {
            let key = Array("key\(life)".utf8)
            story.ask(SetRequest(key: key, ttlMilliseconds: life), "n1")
            let cursor = try #require(story.ask(WatchRequest(key: key), "n2").response).cursor
            let answer = story.ask(WatchRequest(key: key, cursor: cursor, waitMilliseconds: 5000), "n2")
            story.cluster.run(milliseconds: UInt64(life) + 150)
            #expect(answer.response?.changes.map(\.deleted) == [true])
        }
    }

    @Test func aLostAnswerOfAnotherNodeDelaysAChangeOnlyBriefly() throws {
        let (cluster, _) = try makeCluster([["n1"], ["n2"]], ["n1", "n2"])
        let key = try #require((0...).lazy.map { "key\($0)" }.first { cluster.shard(of: Array($0.utf8)) == 2 })
        var cursor = try poll([], cluster).cursor
        func follow(for milliseconds: UInt64) throws -> Int {
            var changes = 0
            for _ in 0..<milliseconds / 50 {
                let response = try poll(cursor, cluster)
                (cursor, changes) = (response.cursor, changes + response.changes.count)
            }
            return changes
        }
        #expect(try follow(for: 1000) == 0)
        cluster.network.holds = { $0.method == .watch && $0.link == Link("n2", "n1") }
        #expect(cluster.set(key, "value", on: "n2") == "done")
        #expect(try follow(for: 100) == 0)
        cluster.network.holds = { _ in false }
        #expect(try follow(for: 11_000) == 1)
    }
}
