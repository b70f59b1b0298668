import KVCore
import KVHistory
import KVMembership
import KVNode
import KVWire
import Simulation
import Testing

/// Rule S6: Runs that only read. Each schedule ends well with its rule, and badly without it.
@Suite struct RunStoryTests {
    private let both = ["n1", "n2"]
    private let readBoth = RunRequest([["GET", "a"], ["GET", "b"]], readOnly: true)
    private let one = Array("1".utf8)

    @Test func everyMemberReadsCommittedRecordsWithoutAnEntry() throws {
        let story = try Story(both)
        #expect(story.cluster.set("{db0}:a", "1", on: "n1") == "done")
        story.cluster.run(milliseconds: 1000)
        story.hold(.appendEntries)
        for name in both { #expect(story.ask(readBoth, name).response?.bulkReplies == [one, nil], story.log) }
    }

    @Test(arguments: [nil, Ablation.emptyEntry]) func aDeposedPrimaryDoesNotRead(without rule: Ablation?) throws {
        let story = try Story(both, without: rule)
        story.isolate("n1")
        story.waitForMembers(["n2"])
        #expect(story.cluster.set("{db0}:a", "1", on: "n2") == "done")
        #expect(story.ask(readBoth, "n1").response?.bulkReplies == (rule == nil ? nil : [nil, nil]), story.log)
    }

    /// A key changes after its WATCH, so the client may have read the new value. A recovery then undoes the change.
    @Test(arguments: [true, false]) func aRecoveryAbortsAWatchedTransaction(hadValue: Bool) throws {
        let story = try Story(both) {
            $0.hasDisks = true
            $0.isLevelLowered = true
        }
        let cluster = story.cluster
        func transactionAfterWatch(at name: String) throws -> RunRequest {
            var watch = RunRequest([["WATCH", "a"]], readOnly: true)
            watch.withVersion = true
            let response = try #require(story.ask(watch, name).response, story.log)
            let lines = String(decoding: response.value, as: UTF8.self).split(separator: "\r\n")
            let version = try #require(Int64(lines[1].dropFirst()))
            var run = RunRequest([["SET", "a", "3"]])
            run.watched = [.init(key: Array("a".utf8), version: Version(rawValue: UInt64(bitPattern: version)))]
            run.watchVersion = response.version
            return run
        }
        #expect(cluster.set(hadValue ? "{db0}:a" : "other", "1", on: "n1") == "done")
        cluster.run(milliseconds: 1000)
        let transaction = try transactionAfterWatch(at: "n1")
        cluster.flushesUnasked = false
        #expect(cluster.set("{db0}:a", "2", on: "n1") == "done")
        for name in both { cluster.crash(name) }
        cluster.flushesUnasked = true
        story.restart(both)
        let members = story.members
        #expect(cluster.get("{db0}:a", on: members[0]) == (hadValue ? "1" : "nothing"))
        let next = try transactionAfterWatch(at: members[1])
        #expect(cluster.write(transaction, on: members[0]) == "condition failed")
        #expect(cluster.write(next, on: members[0]) == "done")
    }

    @Test func aNodeThatCrashesWithAForwardedRunIsFreed() throws {
        let story = try Story(both)
        story.hold(.run, to: "n1")
        story.ask(RunRequest([["INCR", "a"]]), "n2")
        weak var pool: AnyObject?
        pool = story.cluster.processes["n2"]?.node.pool
        #expect(pool != nil)
        story.cluster.crash("n2")
        story.cluster.release()
        story.cluster.run(milliseconds: 11_000)
        #expect(pool == nil)
    }

    @Test func aForwardedRunTakesEffectOnceThroughAFailover() throws {
        let story = try Story(both, isLocal: true)
        story.cluster.network.holds = { $0.method == .appendEntries && $0.isAnswer }
        let run = story.ask(RunRequest([["INCR", "a"], ["GET", "a"]]), "n2")
        #expect(run.response == nil)
        story.cluster.crash("n1")
        story.waitForMembers(["n2"])
        story.cluster.run(milliseconds: 2000)
        #expect(run.response?.value == Array(":1\r\n$1\r\n1\r\n".utf8), story.log)
        #expect(story.cluster.get("{db0}:a", on: "n2") == "1")
    }
}
