import KVRegistry
import Testing

struct RegistryTableTests {
    @Test func aValueIsReplacedOnlyByWhoeverKnowsIt() {
        var table = RegistryTable()
        #expect(table.replace([change("a", 0, "1")]) == [.written(revision: 1)])
        #expect(table.replace([change("a", 0, "2")]) == [.conflict(entry("a", "1", 1))])
        #expect(table.replace([change("b", 7, "2")]) == [.conflict(nil)])
        #expect(table.replace([change("a", 1, "2")]) == [.written(revision: 2)])
        #expect(table.entries(since: 0) == [entry("a", "2", 2)])
    }

    @Test func eachChangeOfAWriteStandsAlone() {
        var table = RegistryTable()
        _ = table.replace([change("a", 0, "1")])
        let outcomes = table.replace([
            change("b", 0, "1"), change("a", 0, "2"), change("c", 0, "1"), change("c", 0, "2"),
        ])
        #expect(
            outcomes == [
                .written(revision: 2), .conflict(entry("a", "1", 1)), .written(revision: 2),
                .conflict(entry("c", "1", 2)),
            ]
        )
        #expect(table.revision == 2)
    }

    @Test func aWriteThatChangesNothingHasNoRevision() {
        var table = RegistryTable()
        #expect(table.replace([]) == [])
        #expect(table.replace([change("a", 1, "1")]) == [.conflict(nil)])
        #expect(table.revision == 0)
    }

    @Test func entriesComeByRevisionAndOnce() {
        var table = RegistryTable()
        var revisions: [String: UInt64] = [:]
        for step in 0..<1000 {
            let key = "k\(step * 7 % 10)"
            _ = table.replace([change(key, revisions[key] ?? 0, "\(step)")])
            revisions[key] = table.revision
        }
        #expect(table.entries(since: 0).map(\.revision) == Array(991...1000))
        #expect(table.entries(since: 997).map(\.key) == ["k9", "k6", "k3"])
        #expect(table.entries(since: 1000) == [])
    }

    @Test func aCopyFollowsWhatWasWrittenElsewhere() {
        var table = RegistryTable()
        var copy = RegistryTable()
        var revisions: [String: UInt64] = [:]
        for step in 1...100 {
            let key = "k\(step % 9)"
            _ = table.replace([change(key, revisions[key] ?? 0, "\(step)")])
            revisions[key] = table.revision
            if step % 7 == 0 {
                // What the copy has already does no harm.
                let since = copy.revision > 3 ? copy.revision - 3 : 0
                copy.apply(RegistrySnapshot(entries: table.entries(since: since), revision: table.revision))
                #expect(copy.entries(since: 0) == table.entries(since: 0))
                #expect(copy.revision == table.revision)
            }
        }
    }
}
