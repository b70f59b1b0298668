import KVCore
import Testing

@testable import FakeCluster

@Suite struct CommandLogTests {
    private let key = Array("k".utf8)

    @Test func aLateReadBelongsToTheLastReadOfItsKey() {
        var log = CommandLog()
        for line in ["get k", "get \"k\"", "get other", "set k v"] { log.begin(Array(line.utf8)) }
        let late = log.charge(.get, key: key, call: .none)
        let unasked = log.charge(.delete, key: key, call: .none)
        #expect(late == 2 && unasked == 4)
    }

    @Test func aLateWriteIsKnownByItsCall() {
        let old = CallID(client: 1, number: 1, firstOpen: 1, began: 1)
        let new = CallID(client: 1, number: 2, firstOpen: 2, began: 1)
        var log = CommandLog()
        log.begin(Array("add k v".utf8))
        for call in [old, CallID.none] { _ = log.charge(.set, key: key, call: call) }
        log.begin(Array("set k w".utf8))
        let commands = [new, old, CallID.none].map { log.charge(.set, key: key, call: $0) }
        #expect(commands == [2, 1, 2])
    }
}
