import KVOperations
import Testing

@testable import KVBackup
@testable import ShardKVCommand

@Suite struct KeySelectionTests {
    private static let records = [
        "order:1", "orders", "{db1}:order:1", "{db1}:cart", "{db1}!sabc", "{db1}!m4:news", "{db1}!layout",
        "{db1.77}:order:2", "{db1.77}:cart", "{db12}:order:1", "{db12}!layout", "{db1x}:order:1",
    ]

    @Test(arguments: [
        ("order:", ["order:1"]),
        ("{db1}:order:", ["{db1}:order:1", "{db1}!layout", "{db1.77}:order:2"]),
        ("{db1.77}:c", ["{db1}!layout", "{db1.77}:cart"]),
        ("{db1}:", ["{db1}:order:1", "{db1}:cart", "{db1}!sabc", "{db1}!layout", "{db1.77}:order:2", "{db1.77}:cart"]),
    ])
    func aPrefixSelectsItsKeysAndWhatTheyNeed(prefix: String, expected: [String]) {
        let selection = KeySelection(prefixes: [Array(prefix.utf8)])
        #expect(Self.records.filter { selection.includes(record: $0.utf8) } == expected)
    }

    @Test(arguments: ["{db16}:k", "{db01}:k", "{db1.16384}:k", "{db1.-1}:k", "{db1.2.3}:k", "{db1}k", "{db1", "{db}:k"])
    func aKeyThatTheRedisPortCannotReachIsNative(name: String) {
        guard case .key(let key) = RecordRole(ofRecord: name.utf8) else {
            Issue.record("\(name) is not a key")
            return
        }
        #expect(key == UserKey(name: Array(name.utf8)))
    }

    @Test func aTimeShowsItsDateAndAge() {
        let time = CalendarTime(milliseconds: 1_798_524_000_500)
        let texts = [0, 90, 7199, 26 * 3600, 3 * 86_400].map { (seconds: UInt64) in
            time.withAge(at: CalendarTime(milliseconds: time.milliseconds + 1000 * seconds))
        }
        #expect(texts == ["0 s", "90 s", "119 min", "26 h", "3 days"].map { "2026-12-29 06:00:00 UTC, \($0) ago" })
    }
}
