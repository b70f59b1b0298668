import KVDiskLog
import SimulatedDisk
import Testing

/// What a directory says of itself.
@Suite struct DirectoryTests {
    private let disk = SimulatedDisk(seed: 1)

    private func refusal(identity: LogIdentity?) -> LogError? {
        do throws(LogError) {
            _ = try LogReplay(disk: disk, identity: identity)
            return nil
        } catch {
            return error
        }
    }

    private func begin() throws { try Loaded(disk).logReplay.start(now: 0).close() }

    @Test func anEmptyDirectoryBegins() throws {
        #expect(refusal(identity: nil) == .noData)
        #expect(refusal(identity: .test) == nil)
        try begin()
        #expect(refusal(identity: nil) == nil)
    }

    @Test func anotherNodesDataIsRefused() throws {
        try begin()
        let other = LogIdentity(cluster: "c1", node: "n2")
        #expect(refusal(identity: other) == .otherOwner(found: .test, expected: other))
        #expect("\(LogError.otherOwner(found: .test, expected: other))".contains("belongs to node n1 of cluster c1"))
    }

    @Test func anotherFormatIsRefused() throws {
        try begin()
        // A later release may have lines that this one does not know.
        for name in ["manifest", "manifest.copy"] {
            disk.replace(name, with: Array("shardkv data format 7\nfruit apple\ncrc32c 39a6e46c\n".utf8))
        }
        #expect(refusal(identity: .test) == .otherFormat(7))
        #expect("\(LogError.otherFormat(7))".contains("format 7; this release reads format 5"))
    }

    @Test func oneManifestIsEnough() throws {
        try begin()
        disk.flipBit(100, of: "manifest")
        #expect(refusal(identity: .test) == nil)
        disk.flipBit(100, of: "manifest.copy")
        #expect(refusal(identity: .test) == .noManifest)
        try disk.remove("manifest")
        try disk.remove("manifest.copy")
        #expect(refusal(identity: .test) == .noManifest, "there are records")
    }

    @Test func aManifestThatCannotBeReadIsNotDamaged() throws {
        try begin()
        disk.setFaults { $0.badSectors = ["manifest": 0..<1, "manifest.copy": 0..<1] }
        #expect(refusal(identity: .test)?.description.contains("nothing was changed") == true)
        disk.setFaults { $0.badSectors = [:] }
        #expect(refusal(identity: .test) == nil)
    }

    /// The frames that are left are whole, so only the file's size tells.
    @Test func aTruncatedLogIsDamage() throws {
        let log = try Loaded(disk).logReplay.start(now: 0)
        log.makeAppender().append(Row("k", "v", at: 1))
        log.flush(now: 0)
        #expect(try Loaded(disk).faults.isEmpty)
        let file = try #require(try disk.names().first { $0.hasPrefix("log") })
        disk.replace(file, with: Array(try #require(disk.contents(of: file)).prefix(4096)))
        #expect(try Loaded(disk).faults.map { "\($0)" } == ["\(file): truncated at byte 4096"])
    }

    @Test func aMissingFileIsReported() throws {
        let log = try Loaded(disk).logReplay.start(now: 0)
        log.makeAppender().append(Row("k", "v", at: 1))
        try log.close()
        let file = try #require(try disk.names().first { $0.hasPrefix("log") })
        try disk.remove(file)
        let loaded = try Loaded(disk)
        #expect(loaded.faults.map { "\($0)" } == ["cannot open \(file): no such file"])

        // It stays known until a checkpoint is complete.
        let next = try loaded.logReplay.start(now: 0)
        #expect(next.wantsCheckpoint(liveBytes: 0))
        try next.close()
        #expect(try !Loaded(disk).faults.isEmpty)
        let last = try Loaded(disk).logReplay.start(now: 0)
        try last.checkpoint([Row("k", "v", at: 1)])
        #expect(last.state == .healthy)
        try last.close()
        #expect(try Loaded(disk).logReplay.report.hasEverything)
    }
}
