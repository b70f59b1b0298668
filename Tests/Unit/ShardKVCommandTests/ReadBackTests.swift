import KVCore
import KVMetadata
import KVOperations
import KVShardMap
import KVStatus
import TestCluster
import Testing

@testable import ShardKVCommand

/// Whatever the command prints as a size, a duration, a time or a word of a shell is accepted as input.
@Suite struct ReadBackTests {
    /// Of any magnitude, and often round.
    private static func number(below bits: Int, _ random: inout SeededRandom) -> Int {
        let value = Int.random(in: 0...Int.max, using: &random) >> Int.random(in: 63 - bits...62, using: &random)
        let step = [1, 1000, 1024, 60_000, 1 << 20, 1 << 30].randomElement(using: &random)!
        return value / step * step
    }

    @Test(arguments: 0..<5 as Range<UInt64>) func sizes(seed: UInt64) throws {
        var random = SeededRandom(seed: seed)
        for _ in 0..<200 {
            let size = ByteSize(bytes: Self.number(below: 62, &random))
            for exact in [size.defaultValueDescription, SettingsChange.text(bytes: size.bytes), "\(size.bytes) bytes"] {
                #expect(ByteSize(parsing: exact) { Issue.record("\($0)") } == size)
            }
            let rounded = try #require(ByteSize(argument: size.description))
            #expect(rounded.description == size.description)
            #expect(abs(rounded.bytes - size.bytes) <= size.bytes / 20 + 1)
        }
    }

    @Test(arguments: 0..<5 as Range<UInt64>) func durations(seed: UInt64) throws {
        var random = SeededRandom(seed: seed)
        for _ in 0..<200 {
            let duration = Duration.nanoseconds(Self.number(below: 63, &random))
            #expect(Duration(argument: duration.shortDescription) == duration)
            let ttl = TTLArgument(.milliseconds(Self.number(below: 63, &random)))
            #expect(TTLArgument(argument: ttl.description) == ttl)
            let rounded = try #require(TTLArgument(argument: ttl.roundedDescription))
            #expect(rounded.duration! <= ttl.duration! && ttl.duration! - rounded.duration! < .seconds(1))
        }
    }

    @Test(arguments: 0..<5 as Range<UInt64>) func times(seed: UInt64) throws {
        var random = SeededRandom(seed: seed)
        for _ in 0..<200 {
            let time = CalendarTime(milliseconds: UInt64(Self.number(below: 47, &random)))
            #expect(CalendarTime(parsing: time.text)?.milliseconds == time.milliseconds)
            let age = UInt64(Self.number(below: 40, &random))
            let parts = time.withAge(at: CalendarTime(milliseconds: time.milliseconds + age)).split(separator: ", ")
            // The forms of reports, of the log, and of the names of backups.
            for text in [String(parts[0]), time.formatted("%FT%T%z"), time.formatted("%FT%H-%M-%SZ")] {
                #expect(CalendarTime(parsing: text)?.milliseconds == time.milliseconds / 1000 * 1000, "\(text)")
            }
            let read = try #require(Duration(argument: String(parts[1].dropLast(" ago".count))))
            #expect(read <= .milliseconds(age) && read + read + Duration.seconds(1) > .milliseconds(age))
        }
    }

    @Test(arguments: [
        "2027-01-05T10:00:00+0000", "2027-01-05 10:00 UTC", "2027-01-05t11:00+01:00", "2027-01-05T05:00-05:00",
        "2027-01-05 10:00:00 +0000 UTC", "2027-01-05T10:00:00.000999Z\r", "2027-01-05 15:30:00 +0530",
    ])
    func aTimeMayBeWrittenInManyWays(text: String) {
        #expect(CalendarTime(parsing: text)?.text == "2027-01-05T10:00:00.000Z")
    }

    @Test(arguments: [
        "2027-01-05T10:00:00", "2027-01-05", "2027-02-30T10:00Z", "2027-01-05T24:00Z", "2027-01-05T10:00:61Z",
        "05-01-2027 10:00Z", "27-01-05 10:00Z", "2027-01-05 10:00 CET", "2027-01-05 10:00 PM UTC",
        "2027-01-05 10:00 UTC+1", "2027-01-05T10:00.5Z", "2027-01-05T10:00:00+99",
    ])
    func aDoubtfulTimeIsRefused(text: String) {
        #expect(CalendarTime(parsing: text) == nil)
    }

    @Test func aShellReadsQuotedWordsBack() async throws {
        var random = SeededRandom(seed: 1)
        let pieces = Array("a '\"\\$`*~#;&|()<>!\n\t=-é").map(String.init) + ["\u{301}", "$(echo)", "{a,b}"]
        let words = (0..<500).map { _ in
            (0..<Int.random(in: 0...5, using: &random)).map { _ in pieces.randomElement(using: &random)! }.joined()
        }
        for shell in ["/bin/sh", "/bin/bash"] {
            let script = #"printf '%s\0' "# + words.quotedForShell
            let printed = try await RunningProcess(["-c", script], executable: shell).finish().output
            #expect(printed == words.flatMap { $0.utf8 + [0] })
        }
    }

    @Test func textCannotControlATerminal() {
        #expect("a\u{1b}[2J\r\u{9b}\tb\n".withVisibleControls == "a\\u001b[2J\\u000d\\u009b\tb\n")
    }
}
