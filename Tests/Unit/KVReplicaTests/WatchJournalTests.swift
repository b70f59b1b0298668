import KVCore
import Testing

@testable import KVReplica

@Suite struct WatchJournalTests {
    @Test(arguments: [1, 3] as [UInt64])
    func searchFindsAllEntriesAfterAnyVersion(keysPerWrite: UInt64) {
        var journal = WatchJournal(replicaID: 1, from: .none)
        for number in 0..<20 as Range<UInt64> {
            for version in (0...42).map({ Version(rawValue: $0) }) {
                let expected = journal.entries.filter { $0.version > version }
                #expect(journal.entries(after: version).map(\.key) == expected.map(\.key))
            }
            let version = Version(rawValue: 2 + number / keysPerWrite * 2)
            _ = journal.append(.init(key: [UInt8(number)], version: version, isTombstone: false), maxKeys: 100)
        }
    }
}
