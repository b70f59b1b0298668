import KVClient
import KVCore
import KVNode
import KVWire
import Simulation
import Testing

/// The client's rules. Each schedule ends well with its rule, and badly without it.
@Suite struct ClientStoryTests {
    private let both = ["n1", "n2"]

    #if ABLATIONS
        /// A Set is on all disks, but its answer is lost with the shard's deduplication table.
        @Test(arguments: [false, true]) func aCallInDoubtIsNotBegunAnew(isRuleOff: Bool) throws {
            let story = try Story(both) { $0.hasDisks = true }
            let cluster = story.cluster
            let client = LibraryClient("c1", cluster: cluster, map: story.map, replicatesWrites: false)
            if isRuleOff { client.leaveOut(.onlyCopy) }
            cluster.network.holds = { $0.method == .appendEntries && $0.isAnswer }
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

    /// All machines return from snapshots, and their clocks are too early to raise the views' numbers.
    @Test func aClientFollowsViewsThatHaveGoneBack() throws {
        let all = ["n1", "n2", "n3"]
        let story = try Story(all) { $0.hasDisks = true }
        let cluster = story.cluster
        let client = LibraryClient("c1", cluster: cluster, map: story.map, replicatesWrites: false)
        func isWritten() -> Bool {
            var end: WriteEnd?
            client.write(SetRequest(key: [1], value: [1]), isDelete: false, timeoutMilliseconds: 5000) { end = $0 }
            _ = cluster.run(atMost: 6000) { end != nil }
            if case .done? = end { return true } else { return false }
        }
        let registry = cluster.registry.table
        let disks = all.map(cluster.snapshotDisk)
        // n1 is a follower after its restart, and tells the client so.
        for name in all + all + all + ["n1"] { story.restart([name]) }
        #expect(isWritten(), story.log)
        let lastView = story.view
        for name in all { cluster.crash(name) }
        cluster.registry.table = registry
        for restore in disks { restore() }
        story.restart(all)
        story.waitForMembers(all)
        #expect(story.view < lastView, story.log)
        for _ in 1...3 { #expect(isWritten(), story.log) }
        // With the forgotten view, a write would wait at n2, and succeed only by a detour.
        let begin = cluster.now
        #expect(isWritten() && cluster.now < begin + 100, story.log)
    }

    @Test(arguments: [false, true]) func aForwardedWriteIsResentIfItOrItsAnswerIsLost(isAnswer: Bool) throws {
        let story = try Story(["n1", "n2", "n3"])
        story.cluster.network.holds = { $0.method == .increment && $0.link.from == (isAnswer ? "n1" : "n2") }
        let answer = story.ask(IncrementRequest(key: [1], amount: 1), "n2")
        story.cluster.network.holds = { _ in false }
        story.cluster.run(milliseconds: 2500)
        #expect(answer.response?.counter == 1, story.log)
    }
}
