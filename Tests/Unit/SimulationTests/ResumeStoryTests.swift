import KVCore
import KVMetadata
import KVNode
import KVReplica
import KVShardMap
import KVStatus
import KVWire
import Simulation
import TestTiers
import Testing

/// R9: a copy goes on where it was interrupted.
@Suite(.slow) struct ResumeStoryTests {
    private static let keyCount = 60
    private let story: Story
    private var cluster: SimulatedCluster { story.cluster }
    private let before: Int

    /// n4 has lost its disk, and has copied half of the shard again, a record at a time. Its next page is held back.
    init() throws {
        story = try Story(["n1", "n2", "n3", "n4"]) { ($0.hasDisks, $0.maxCopyPageBytes) = (true, 1) }
        before = story.cluster.copiedRecords
        for number in 0..<Self.keyCount { #expect(cluster.set("k\(number)", "old", on: "n1") == "done") }
        cluster.crash("n4")
        cluster.replaceDisk("n4")
        cluster.start("n4")
        #expect(cluster.run(atMost: 10_000) { copied >= Self.keyCount / 2 }, story.log)
        story.hold(.getShardContents)
        cluster.run(milliseconds: 20)
    }

    private var copied: Int { cluster.copiedRecords - before }
    private var copiedKeys: [[UInt8]] { cluster.processes["n4"]?.node.observedValues(of: 1)?.map(\.key) ?? [] }
    private var status: ShardStatus? { cluster.status(of: "n4")?.shards.first }
    private var problem: Problem? { cluster.processes["n4"]?.node.problems.first { $0.kind == .copyStalled } }

    private func dropJoiner() {
        cluster.hang("n4")
        #expect(cluster.run(atMost: 5000) { cluster.view(of: 1)?.joining == [] }, story.log)
    }

    private func finish() {
        cluster.release()
        cluster.resume("n4")
        #expect(cluster.run(atMost: 20_000) { story.members.contains("n4") }, story.log)
        cluster.run(milliseconds: 100)
        #expect(cluster.contents(of: 1, on: "n4") == cluster.contents(of: 1, on: story.members[0]))
    }

    @Test func aDropCostsOnlyTheMissedChanges() {
        dropJoiner()
        for number in 0..<4 {
            #expect(cluster.set("k\(number)", "new", on: "n1") == "done")
            #expect(cluster.delete("k1\(number)", on: "n1") == "done")
        }
        // A comparison would now send all records again.
        cluster.hasSummaries = false
        finish()
        #expect(copied <= Self.keyCount + 8 + 2)
    }

    @Test func anotherSourceSendsOnlyTheRest() throws {
        cluster.crash(try #require(status).source)
        finish()
        #expect(copied <= Self.keyCount + 2)
    }

    @Test func purgedTombstonesCostAComparison() {
        dropJoiner()
        for number in 0..<30 { #expect(cluster.delete("k\(number)", on: "n1") == "done") }
        cluster.run(milliseconds: 100_000)
        let lacking = Set(cluster.contents(of: 1, on: "n1").keys).subtracting(copiedKeys)
        let earlier = copied
        finish()
        #expect(copied - earlier <= lacking.count + 2)
    }

    @Test func aWriteThatOnlyTheJoinerGotIsUndone() {
        cluster.network.holds = { $0.method == .getShardContents || $0.isAppendEntries && $0.link.to != "n4" }
        for (client, key) in zip(UInt64(1)..., ["k1", "k2", "k3", "k4", "new"]) {
            story.ask(story.request(key, "never", client: client), "n1")
        }
        #expect(copiedKeys.contains(Array("new".utf8)))
        cluster.crash("n1")
        cluster.network.holds = { $0.method == .getShardContents }
        dropJoiner()
        cluster.run(milliseconds: 1000)
        finish()
        #expect(cluster.get("new", on: "n4") == "nothing")
    }

    @Test func theStatusSaysWhyACopyStandsStill() throws {
        cluster.run(milliseconds: 2000)
        #expect(try #require(status).copyRemainingMilliseconds > 0)
        #expect(problem == nil)
        cluster.run(milliseconds: 10_000)
        #expect(try #require(problem).summary.contains("no answer from"))
        finish()
        #expect(problem == nil)
    }

    @Test func aNodeThatKeepsStallingRejoinsSoonEachTime() {
        for _ in 1...4 {
            cluster.run(milliseconds: 4000)
            dropJoiner()
            cluster.resume("n4")
            #expect(cluster.run(atMost: 2500) { cluster.view(of: 1)?.joiner("n4") != nil }, story.log)
        }
    }

    /// P6
    @Test(arguments: ["n1", "n3"]) func aShortStallCostsNoReplica(of name: String) {
        finish()
        cluster.run(milliseconds: 4000)
        let view = story.view
        for round in 1...5 as ClosedRange<UInt64> {
            cluster.hang(name)
            let write = story.ask(story.request("key", "value", client: round), "n1")
            cluster.run(milliseconds: 700)
            cluster.resume(name)
            cluster.run(milliseconds: 3330)
            #expect(write.response != nil)
        }
        #expect(story.view == view, story.log)
    }
}
