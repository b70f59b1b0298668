import CLinux
import KVCore
import KVHistory
import KVShardMap
import SimulatedDisk
import Testing

@testable import KVDiskLog

@Suite struct FormatTests {
    private let disk = SimulatedDisk(seed: 1)
    private let rows = (0..<40).map { Row("key \($0)", "value \($0)", at: UInt64(100 + $0)) }

    /// Rows in flushes of four, in a log that was not closed.
    private func write() throws {
        let log = try Loaded(disk).logReplay.start(now: 0)
        let appender = log.makeAppender()
        for (index, row) in rows.enumerated() {
            appender.append(row)
            if index % 4 == 3 { #expect(log.flush(now: 0)) }
        }
    }

    private func damaged(_ name: String, _ change: (inout [UInt8]) -> Void) throws -> Loaded {
        let bytes = try #require(disk.contents(of: name))
        var changed = bytes
        change(&changed)
        disk.replace(name, with: changed)
        defer { disk.replace(name, with: bytes) }
        return try Loaded(disk)
    }

    @Test func checksumsAreStandard() {
        let digits = Array("123456789".utf8)
        #expect(linux_crc32c(0, digits, digits.count) == 0xe306_9283)
        var random = SeededRandom(seed: 1)
        for count in 0..<100 {
            let bytes = (0..<count).map { _ in UInt8.random(in: 0...255, using: &random) }
            let half = linux_crc32c(0, bytes, count / 2)
            let whole = linux_crc32c(half, Array(bytes[(count / 2)...]), count - count / 2)
            #expect(whole == linux_crc32c_portable(0, bytes, count))
        }
    }

    /// By the tables of docs/internals/write-ahead-log.md, not by the module's own reader.
    @Test func bytesAreAsDocumented() throws {
        let log = try Loaded(disk).logReplay.start(now: 0)
        let appender = log.makeAppender()
        appender.append(Row("color", "green", at: 0x1122, deadline: 77), of: 3)
        appender.append(Row(deleted: "a", at: 0x1123), of: 256 + 200)
        try log.close()
        let file = try #require(try disk.names().first { $0.hasPrefix("log") })
        let bytes = try #require(disk.contents(of: file))
        func number(_ offset: Int, _ count: Int) -> UInt64 {
            bytes[offset..<(offset + count)].reversed().reduce(0) { $0 << 8 | UInt64($1) }
        }
        #expect(String(decoding: bytes[..<8], as: UTF8.self) == "ShardKV\n" && number(8, 4) == 5)
        #expect(number(32, 4) == 2 && number(36, 4) == 2 && String(decoding: bytes[40..<44], as: UTF8.self) == "c1n1")
        let frame = 4096
        #expect(number(frame + 4, 4) == 20 && number(frame + 8, 8) == 4096 && number(frame + 16, 8) == 4096)
        #expect(number(frame + 24, 4) == UInt64(linux_crc32c(0, Array(bytes[(frame + 64)...]), 20)))
        #expect([28, 36, 44, 52].map { number(frame + $0, 8) } == [1 << 3, 0, 0, 1 << 8])
        let first: [UInt8] = [20, 5, 0xa2, 0x22, 77] + Array("colorgreen".utf8)
        let second: [UInt8] = [5, 0, 1, 77] + Array("a".utf8)
        let padding: [UInt8] = [0, 0, 0, 0]
        #expect(Array(bytes[(frame + 64)...]) == first + second + padding)
    }

    @Test func controlRecordsAreAsDocumented() throws {
        let log = try Loaded(disk).logReplay.start(now: 0)
        let appender = log.makeAppender()
        let version = Version(rawValue: 5)
        Row("k", "", at: 5).withRecord {
            let renewal = LogExpiryUpdate(key: $0.key, previous: Version(rawValue: 2), version: version, deadline: 9)
            appender.append(together: [LogEntry.renewal(renewal)])
        }
        let events: [ShardEvent] = [
            .isAt(version), .isInconsistent(version), .isErased, .purgeVersion(version), .isKept,
        ]
        for event in events { appender.append(event, of: 7) }
        try log.close()
        let file = try #require(try disk.names().first { $0.hasPrefix("log") })
        let starts: [[UInt8]] = [
            [7, 9, 5, 9, 107, 0, 2], [3, 9, 0, 9, 1, 7], [3, 9, 0, 0, 2, 7], [3, 9, 5, 0, 3, 7], [3, 9, 5, 0, 4, 7],
            [3, 9, 5, 0, 5, 7],
        ]
        let expected = starts.flatMap { $0 + [UInt8](repeating: 0, count: 7) }
        #expect(disk.contents(of: file)?.dropFirst(4096 + 64).starts(with: expected) == true)
        var found: [ShardEvent] = []
        let logReplay = try LogReplay(disk: disk, identity: nil)
        while logReplay.loadNext({ if case .shard(7, let event) = $0 { found.append(event) } }) {}
        #expect(found == events)
    }

    @Test func neighboursMayDifferInAnyBits() throws {
        let log = try Loaded(disk).logReplay.start(now: 0)
        let appender = log.makeAppender()
        var random = SeededRandom(seed: 2)
        func number() -> UInt64 { UInt64.max >> Int.random(in: 0...64, using: &random) }
        var rows: [String: Row] = [:]
        for index in 0..<2000 {
            let row = Row("\(index)", String(repeating: "v", count: index % 150), at: number(), deadline: number())
            rows[row.key] = row
            appender.append(row)
            if index % 10 == 9 { #expect(log.flush(now: 0)) }
        }
        #expect(try Loaded(disk).rows == rows)
    }

    @Test func aRecordCannotReachBeyondItsFrame() {
        func isRead(_ bytes: [UInt8]) -> Bool {
            bytes.withUnsafeBytes { bytes in
                var rest = bytes
                return RecordHeader(taking: &rest, after: RecordHeader()) != nil
            }
        }
        let whole: [UInt8] = [4, 1, 0x80, 1, 0, 65, 66]
        #expect(isRead(whole))
        for count in whole.indices { #expect(!isRead(Array(whole[..<count]))) }
        let greatest = [UInt8](repeating: 0xff, count: 9) + [1]
        for start in [greatest, [0] + greatest, [0xff] + greatest] { #expect(!isRead(start + whole)) }
    }

    @Test func recordsOfAnySizeComeBack() throws {
        let log = try Loaded(disk).logReplay.start(now: 0)
        let appender = log.makeAppender()
        var rows: [String: Row] = [:]
        for size in [0, 1, 7, 8, 9, 400, 511, 512, 513, 4095, 4096, 8192, 100_000] {
            var row = Row(
                String(repeating: "k", count: size + 1),
                String(repeating: "v", count: size),
                at: UInt64(size)
            )
            row.deadline = .max
            rows[row.key] = row
            appender.append(row)
            #expect(log.flush(now: 0))
        }
        let empty = Row("", "", at: 5)
        rows[""] = empty
        appender.append(empty)
        try log.close()
        #expect(try Loaded(disk).rows == rows)
    }

    @Test func aTraceMayEndAnywhere() throws {
        try write()
        let files = try disk.names().filter { $0.hasPrefix("log") }
        #expect(files.count == 1)
        let size = try #require(disk.contents(of: files[0])).count
        var counts: Set<Int> = []
        for end in stride(from: LogSegmentHeader.size, to: size, by: 8) {
            let loaded = try damaged(files[0]) { bytes in
                for index in end..<bytes.count { bytes[index] = 0 }
            }
            #expect(loaded.faults.isEmpty, "what is gone was the end")
            #expect(Set(loaded.rows.values) == Set(rows.prefix(loaded.rows.count)), "cut at \(end)")
            counts.insert(loaded.rows.count)
        }
        #expect(counts == Set(stride(from: 0, through: 40, by: 4)))
    }

    /// A later flush says that the first ones had reached the disk.
    @Test func damageIsToldFromATornEnd() throws {
        try write()
        let file = try #require(try disk.names().first { $0.hasPrefix("log") })
        let first = try damaged(file) { $0[LogSegmentHeader.size + 90] ^= 1 }
        #expect(first.rows.count == 36)
        #expect(first.faults == [.damaged(file: file, bytes: 4096..<(4096 + 64 + 64))])
        let last = try #require(disk.contents(of: file)?.lastIndex { $0 != 0 })
        let torn = try damaged(file) { $0[last] = 0 }
        #expect(torn.rows.count == 36 && torn.faults.isEmpty)
    }

    @Test func everyFlippedBitIsNoticed() throws {
        let log = try Loaded(disk).logReplay.start(now: 0)
        let appender = log.makeAppender()
        for row in rows.prefix(3) { appender.append(row) }
        log.setNote("n", to: [1])
        try log.checkpoint(rows.prefix(3))
        appender.append(rows[3])
        try log.close()
        while log.tidy() {}
        let expected = Set(rows.prefix(4))
        for name in try disk.names() where !name.hasPrefix("spare") && !name.hasSuffix("new") {
            let size = try #require(disk.contents(of: name)).count
            // Most of a header is zeros.
            for index in 0..<size where !(64..<4090).contains(index) {
                let bit = UInt8(1) << (index % 8)
                let loaded = try damaged(name) { $0[index] ^= bit }
                #expect(Set(loaded.rows.values).isSubset(of: expected))
                let isWhole = loaded.rows.count == 4 && loaded.logReplay.notes == ["n": [1]]
                #expect(isWhole || !loaded.faults.isEmpty, "\(name), byte \(index)")
            }
        }
    }

    /// A value that holds a copy of the log is no log.
    @Test func framesWithinValuesAreNotRead() throws {
        try write()
        let file = try #require(try disk.names().first { $0.hasPrefix("log") })
        let copy = try #require(disk.contents(of: file))[4096..<5000]
        let log = try Loaded(disk).logReplay.start(now: 0)
        let appender = log.makeAppender()
        copy.withUnsafeBytes { value in
            "copy".utf8.withContiguousStorageIfAvailable {
                let version = Version(rawValue: 500)
                let key = UnsafeRawBufferPointer($0)
                appender.append(LogRecord(key: key, value: value, version: version, deadline: 0, kind: .live))
            }
        }
        #expect(log.flush(now: 0))
        appender.append(Row("last", "", at: 501))
        #expect(log.flush(now: 0))
        let newest = try #require(try disk.names().filter { $0.hasPrefix("log") }.last)
        let loaded = try damaged(newest) { $0[LogSegmentHeader.size] ^= 1 }
        #expect(loaded.rows["copy"] == nil && loaded.rows["last"] != nil && loaded.faults.count == 1)
    }
}
