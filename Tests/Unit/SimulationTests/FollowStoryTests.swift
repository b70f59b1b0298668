import KVMembership
import KVWire
import Simulation
import TestTiers
import Testing

/// What continuous backups would restore without a rule of docs/internals/change-capture.md.
@Suite struct FollowStoryTests {
    /// The shard has `a=1` and `b=1`, which are in a full backup.
    private func begin(without rule: Ablation?) throws -> (Story, FollowedArchive) {
        let story = try Story(["n1", "n2", "n3"], without: rule) { $0.hasDisks = true }
        let archive = FollowedArchive(story.cluster)
        set(["a", "b"], to: "1", story)
        archive.advance()
        return (story, archive)
    }

    private func set(_ keys: [String], to value: String, _ story: Story) {
        let writes = keys.map { SetRequest(key: Array($0.utf8), value: Array(value.utf8)) }
        let transaction = TransactRequest(then: writes.map { .init(request: .set($0)) })
        #expect(story.cluster.write(transaction, on: story.members[0]) == "done")
    }

    private func restore(_ archive: FollowedArchive) throws -> String {
        let values = try #require(try archive.restore().first).values
        return values.map { String(decoding: $0.key + "=".utf8 + $0.value, as: UTF8.self) }.sorted().joined(
            separator: " "
        )
    }

    /// C1.
    @Test(arguments: [nil, Ablation.savedRecords]) func aRoundHasWholeTransactions(without rule: Ablation?) throws {
        let (story, archive) = try begin(without: rule)
        let keys = (1...100).map { "k\($0)" }
        set(keys, to: "2", story)
        archive.advance { set(keys, to: "3", story) }
        let count = try restore(archive).split(separator: " ").count { $0.hasSuffix("=2") }
        #expect((count == keys.count) == (rule == nil))
    }

    /// C1: the primary dies with a write that nobody else has.
    @Test(arguments: [nil, Ablation.holdPage]) func aRoundHasOnlyCommittedWrites(without rule: Ablation?) throws {
        let (story, archive) = try begin(without: rule)
        story.cluster.network.holds = { $0.isAppendEntries && $0.link.from == "n1" }
        story.ask(story.request("a", "2"), "n1")
        archive.advance { story.cluster.crash("n1") }
        #expect(try restore(archive) == (rule == nil ? "a=1 b=1" : "a=2 b=1"))
    }

    /// C2.
    @Test(arguments: [nil, Ablation.deletedChanges]) func aDeletedKeyStaysAway(without rule: Ablation?) throws {
        let (story, archive) = try begin(without: rule)
        #expect(story.cluster.delete("a", on: "n1") == "done")
        archive.advance()
        #expect(try restore(archive) == (rule == nil ? "b=1" : "a=1 b=1"))
    }

    /// C2.
    @Test(arguments: [nil, Ablation.expiredChanges]) func anExpiredValueHidesTheOlderOne(without rule: Ablation?) throws
    {
        let (story, archive) = try begin(without: rule)
        #expect(story.cluster.set("a", "2", ttlMilliseconds: 1, on: "n1") == "done")
        archive.advance()
        #expect(try restore(archive) == (rule == nil ? "b=1" : "a=1 b=1"))
    }

    /// Without C3 the backups have a state that never was. Without A2 they stay behind for ever.
    @Test(.slow, arguments: zip([nil, Ablation.changeGaps, .backupAfterGap], ["b=2", "a=1 b=2", "a=1 b=1"]))
    func aReaderThatWasAwayTakesAFullBackup(without rule: Ablation?, expected: String) throws {
        let (story, archive) = try begin(without: rule)
        #expect(story.cluster.delete("a", on: "n1") == "done")
        set(["b"], to: "2", story)
        story.cluster.run(milliseconds: 120_000)
        archive.advance()
        #expect(try restore(archive) == expected)
    }

    /// A3.
    @Test(arguments: [nil, Ablation.unbrokenChain]) func aRestoreStopsAtAMissingRound(without rule: Ablation?) throws {
        let (story, archive) = try begin(without: rule)
        for key in ["a", "b"] {
            set([key], to: "2", story)
            archive.advance()
        }
        try archive.loseRound()
        #expect(try restore(archive) == (rule == nil ? "a=1 b=1" : "a=1 b=2"))
    }

    @Test func aRollingRestartLeavesNoGapAndAPowerCutDoes() throws {
        let (story, archive) = try begin(without: nil)
        #expect(story.cluster.delete("a", on: "n1") == "done")
        for name in ["n1", "n2", "n3"] { story.restart([name]) }
        archive.advance(allowsFullBackup: false)
        #expect(try restore(archive) == "b=1")
        #expect(!archive.needsFullBackup)
        story.restart(["n1", "n2", "n3"])
        archive.advance(allowsFullBackup: false)
        #expect(archive.needsFullBackup)
    }
}
