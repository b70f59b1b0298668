import KVMetadata
import KVRedisKeys
import KVWire
import Testing

@testable import KVRedisPort

/// The feed is at n1. Among three masters, the key `b` belongs to n1, and `c` to n2. While n2 is away, `c` is n1's too.
struct EventSlotsTests {
    private let feed = Feed(.events, database: 0, isSharded: false, name: [])

    private func report(_ keys: [String], by slots: inout EventSlots, _ known: RedisMasters) -> [String] {
        let changes = keys.map { WatchResponse.Change(key: Array("{db0}:\($0)".utf8)) }
        return slots.select(changes, of: feed, known).map { String(decoding: feed.subject(of: $0.key), as: UTF8.self) }
    }

    @Test func aMasterReportsNewSlotsBeforeTheOthersAgree() {
        var slots = EventSlots(RedisMasters(count: 3))
        #expect(report(["a", "b", "c"], by: &slots, RedisMasters(count: 3)) == ["b"])
        #expect(report(["a", "b", "c"], by: &slots, RedisMasters(away: [2], isAgreed: false)) == ["b", "c"])
    }

    @Test func aMasterReportsLostSlotsUntilTheOthersAgreeAndItHasCaughtUp() {
        var slots = EventSlots(RedisMasters(away: [2]))
        let backlog = [String](repeating: "c", count: 1000)
        for _ in 1...2 { #expect(report(["c"], by: &slots, RedisMasters(count: 3, isAgreed: false)) == ["c"]) }
        #expect(report(backlog, by: &slots, RedisMasters(count: 3)) == backlog)
        #expect(report(["c"], by: &slots, RedisMasters(count: 3)) == ["c"])
        #expect(report(["b", "c"], by: &slots, RedisMasters(count: 3)) == ["b"])
    }

    @Test func aNodeThatKnowsNoMasterReportsAllSlots() {
        var slots = EventSlots(RedisMasters())
        #expect(report(["a", "b", "c"], by: &slots, RedisMasters()) == ["a", "b", "c"])
    }
}
