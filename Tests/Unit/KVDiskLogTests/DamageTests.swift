import KVDiskLog
import SimulatedDisk
import Testing

/// Flipped bits and read errors: what they cost, and how the scrubber finds them.
@Suite struct DamageTests {
    private let disk = SimulatedDisk(seed: 1)
    private let log: WriteAheadLog
    private let file: String
    private static let shards = 1...40
    private let rows = shards.map { Row("key \($0).", String(repeating: "v", count: 1000), at: UInt64($0)) }

    private static var configuration: WriteAheadLog.Configuration {
        var configuration = WriteAheadLog.Configuration()
        configuration.segmentBytes = 64 << 10
        return configuration
    }

    /// One flush for each shard, in a log that is not closed.
    init() throws {
        log = try Loaded(disk, Self.configuration).logReplay.start(now: 0)
        file = try disk.names().first { $0.hasPrefix("log") }!
        let appender = log.makeAppender()
        for (shard, row) in zip(Self.shards, rows) {
            appender.append(row, of: shard)
            log.flush(now: 0)
        }
    }

    private func load() throws -> LogReplay { try Loaded(disk, Self.configuration).logReplay }

    private func damagedShards() throws -> [Int] { Self.shards.filter(try load().report.damagedShards.contains) }

    private func place(of shard: Int) throws -> Int {
        try #require(disk.contents(of: file)?.firstRange(of: Array("key \(shard).".utf8))).lowerBound
    }

    private func overwrite(_ range: Range<Int>) throws {
        var bytes = try #require(disk.contents(of: file))
        for index in range { bytes[index] = 0 }
        disk.replace(file, with: bytes)
    }

    private func scrub(seconds: ClosedRange<UInt64>) { for second in seconds { log.scrub(now: 1000 * second) } }

    /// The last frame too, of which no other says that it was flushed. A negative offset is in the frame's header.
    @Test(arguments: [7, 40], [-68, -64, -30, -6, 0, 900]) func aFlippedBitCostsOneShard(shard: Int, offset: Int) throws
    {
        disk.flipBit(8 * (try place(of: shard) + offset) + 3, of: file)
        #expect(try damagedShards() == [shard])
        _ = try load().start(now: 0)
        #expect(try damagedShards() == [shard], "also at the next start")
    }

    @Test(arguments: [false, true]) func aBadPageCostsTheShardsNearIt(isUnreadable: Bool) throws {
        let page = 8192..<12288
        if isUnreadable { disk.setFaults { $0.badSectors = [file: page] } } else { try overwrite(page) }
        let (found, damaged) = (try Loaded(disk).rows, try damagedShards())
        let lost = Self.shards.filter { found["key \($0)."] == nil }
        #expect(!lost.isEmpty && Set(lost).isSubset(of: damaged) && damaged.count <= 12)
        _ = try load().start(now: 0)
    }

    @Test func damageWithoutEntriesCostsNoShard() throws {
        try log.checkpoint(rows)
        for byte in [20, try place(of: 7)] { disk.flipBit(8 * byte, of: file) }
        #expect(try load().report.faults.count == 2 && damagedShards().isEmpty)
        let next = try load().start(now: 0)
        #expect(next.state == .healthy && next.wantsCheckpoint(liveBytes: 1 << 20))
    }

    @Test func aReadErrorIsNotTheEndOfTheLog() throws {
        let last = try place(of: 40)
        disk.setFaults { $0.badSectors = [file: last..<last + 2000] }
        #expect(try damagedShards().contains(40))
        _ = try load().start(now: 0)
        disk.setFaults { $0.badSectors = [:] }
        #expect(try damagedShards().contains(40))
    }

    @Test func aDiskThatStopsReadingIsLeftAsItIs() throws {
        disk.setFaults { $0.badSectors = [file: 10_000..<Int.max] }
        #expect(throws: DiskError.self) { try load().start(now: 0) }
        disk.setFaults { $0.badSectors = [:] }
        #expect(try Loaded(disk).faults.isEmpty && Loaded(disk).rows.count == rows.count)
    }

    /// A start may fail, if both manifests do.
    @Test func aDiskThatFailsSomeReadsLosesNoShard() {
        disk.setFaults { $0.readFailures = 0.3 }
        let outcomes = (1...50).compactMap { _ in try? damagedShards() }
        #expect(outcomes.count > 25 && outcomes.allSatisfy(\.isEmpty))
    }

    @Test func anIdleLogConfirmsItsLastFlushOnce() throws {
        log.setNote("in the same page", to: [1])
        log.flush(now: 200)
        log.flush(now: 500)
        let (written, last) = (disk.writtenBytes, try place(of: 40))
        log.flush(now: 1000)
        try overwrite(last..<last + 600)
        #expect(try damagedShards() == [40] && disk.writtenBytes == written)
        let size = try #require(disk.contents(of: file)).count
        try overwrite(place(of: 20)..<size)
        #expect(Set(try damagedShards()).isSuperset(of: 20...40), "the header outlasts the loss of all later frames")
    }

    @Test(arguments: [false, true]) func theScrubberHasDamageRewritten(isUnreadable: Bool) throws {
        scrub(seconds: 1...20)
        #expect(log.damage.count == 0 && !log.wantsCheckpoint(liveBytes: 1 << 20))
        let byte = try place(of: 40)
        if isUnreadable {
            disk.setFaults { $0.badSectors = [file: byte..<byte + 1] }
        } else {
            disk.flipBit(8 * byte, of: file)
        }
        scrub(seconds: 21...60)
        #expect(log.damage.count == 1 && !log.damage.isRepaired)
        #expect(log.state == .healthy && log.wantsCheckpoint(liveBytes: 1 << 20))
        try log.checkpoint(rows)
        while log.tidy() {}
        #expect(try log.damage.isRepaired && Loaded(disk).faults.isEmpty && Loaded(disk).rows.count == rows.count)
    }

    @Test func theScrubberHasAManifestRewritten() {
        disk.flipBit(100, of: "manifest.copy")
        scrub(seconds: 1...20)
        log.flush(now: 20_000)
        #expect(log.damage.count == 1 && disk.contents(of: "manifest.copy") == disk.contents(of: "manifest"))
    }

    @Test func theScrubberKeepsItsPace() throws {
        try log.checkpoint((0..<1000).map { Row("\($0)", rows[0].value, at: 1) })
        scrub(seconds: 1...12)
        #expect((400_000...(512 << 10)).contains(log.damage.scrubbedBytes))
        scrub(seconds: 13...20)
        #expect((800_000...1_200_000).contains(log.damage.scrubbedBytes) && log.damage.count == 0)
    }
}
