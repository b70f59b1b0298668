import KVCore
import Testing

@testable import FakeCluster

@Suite struct CommandLogTests {
    private let key = Array("k".utf8)

    @Test func aLateReadBelongsToTheLastReadOfItsKey() {
        var log = CommandLog()
        for line in ["get k", "get \"k\"", "get other", "set k v"] { log.begin(Array(line.utf8)) }
        let late = log.charge(.get, key: key, version: .none)
        let unasked = log.charge(.delete, key: key, version: .none)
        #expect(late == 2 && unasked == 4)
    }

    @Test func aLateWriteIsKnownByItsVersion() {
        let (old, new) = (Version(time: 1, writer: 1), Version(time: 2, writer: 1))
        var log = CommandLog()
        log.begin(Array("add k v".utf8))
        for version in [old, Version.none] { _ = log.charge(.set, key: key, version: version) }
        log.begin(Array("set k w".utf8))
        let commands = [new, old, Version.none].map { log.charge(.set, key: key, version: $0) }
        #expect(commands == [2, 1, 2])
    }
}
