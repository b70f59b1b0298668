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
