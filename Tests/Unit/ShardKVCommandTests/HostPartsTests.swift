import ArgumentParser
import Foundation
import KVCore
import KVDiskLog
import KVShardMap
import Testing

@testable import KVBackup
@testable import ShardKVCommand
@testable import ShardKVServer

struct HostPartsTests {
    @Test func aLogThatNobodyReadsDropsLinesAndTellsHowMany() throws {
        let pipe = Pipe()
        let log = LogQueue(descriptor: pipe.fileHandleForWriting.fileDescriptor, limitBytes: 10_000)
        for _ in 0..<5000 { log.write(String(repeating: "x", count: 999) + "\n") }
        try #require(log.droppedCount > 0)
        var (text, told) = ("", 0)
        while told < log.droppedCount {
            text += String(decoding: pipe.fileHandleForReading.availableData, as: UTF8.self)
            told = text.matches(of: /warning: (\d+) log lines were dropped.*\n/).reduce(0) { $0 + Int($1.1)! }
        }
        #expect(text.count { $0 == "x" } == 999 * (5000 - told))
    }

    @Test func theLeastMemoryLimitOfAllGroupsAboveCounts() {
        var files = [
            "/proc/self/cgroup": "0::/pods/one\n", "/sys/fs/cgroup/pods/one/memory.max": "max\n",
            "/sys/fs/cgroup/pods/memory.max": "4096\n", "/sys/fs/cgroup/memory.max": "8192\n",
        ]
        #expect(ControlGroup.memoryLimitBytes { files[$0] } == 4096)
        files["/proc/self/cgroup"] = "5:cpu:/pods\n4:memory:/docker/one\n"
        files["/sys/fs/cgroup/memory/memory.limit_in_bytes"] = "9223372036854771712\n"
        #expect(ControlGroup.memoryLimitBytes { files[$0] } == nil)
        files["/sys/fs/cgroup/memory/memory.limit_in_bytes"] = "1024\n"
        #expect(ControlGroup.memoryLimitBytes { files[$0] } == 1024)
    }

    @Test(arguments: 1...4) func scriptsKeepTheirMemoryWithUpToFourLoops(loops: Int) {
        let scriptBytes: Int = 32 << 20
        #expect(MemoryLimits(totalBytes: 1 << 30).scriptBytes(loopCount: loops) == scriptBytes)
    }

    @Test func aServerHasAMemoryLimitByDefault() throws {
        let bytes = try ServerCommand.parse([]).maxMemory.bytes
        #expect(bytes > 0 && UInt64(bytes) <= ProcessInfo.processInfo.physicalMemory / 4 * 3)
    }

    @Test func oneLoopWithoutProgressIsAStandstillUnlessADiskStalls() {
        var standstill = Watchdog.Standstill()
        let samples = [([1, 1], false), ([2, 1], false), ([3, 1], true), ([3, 1], false), ([4, 2], false)]
        let seconds = samples.map { passes, waits in
            standstill.sample(passes: passes) { waits }
            return standstill.longest
        }
        #expect(seconds == [0, 1, 1, 2, 0])
    }

    @Test func variablesAreOptionsAndTheCommandLineWins() throws {
        let variables = ServerVariables([
            "SHARDKV_SERVER_MAX_MEMORY=1GiB", "SHARDKV_SERVER_INSECURE=true", "SHARDKV_SERVER_THREADS=2",
            "SHARDKV_SERVER_DATA_DIR=/a=b", "SHARDKV_SERVER_TOKENS=", "SHARDKV_TLS_CERTIFICATE=of-a-client",
        ])
        let command = try ServerCommand.parse(variables.options + ["--shardmap=map", "--node=n1", "--threads=3"])
        #expect(command.maxMemory.bytes == 1 << 30 && command.threads == 3 && command.dataDir == "/a=b")
        #expect(command.security.insecure && command.security.tokens == nil && command.security.tlsCertificate == nil)
        #expect(ServerVariables(["SHARDKV_SERVER_INSECURE=false"]).options.isEmpty)
    }

    @Test func aWindowGrowsWithQuickCallsAndShrinksWithSlowOnes() {
        var window = TransferWindow(mostBytes: 1 << 20)
        let least = window.bytes
        for _ in 0..<100 { window.note(least, took: .milliseconds(1)) }
        #expect(window.bytes == 1 << 20)
        for _ in 0..<100 { window.note(least, took: .seconds(2)) }
        #expect(window.bytes == least)
    }

    @Test func anArchiveInPartsGivesTheNewestValueOfEachKeyOnce() async throws {
        let folder = FileManager.default.temporaryDirectory.appending(path: "shardkv-\(UUID().uuidString)").path
        defer { try? FileManager.default.removeItem(atPath: folder) }
        func write(
            _ node: String,
            _ records: [(key: UInt8, version: UInt64, kind: RecordKind)],
            then more: (WriteAheadLog, LogAppender) -> Void = { _, _ in }
        ) throws {
            var configuration = WriteAheadLog.Configuration()
            (configuration.reservedSegments, configuration.segmentBytes) = (0, 1 << 20)
            let disk = try FileDisk(path: "\(folder)/\(node)", creates: true)
            let identity = LogIdentity(cluster: "c", node: node)
            let logReplay = try LogReplay(disk: disk, identity: identity, configuration: configuration)
            while logReplay.loadNext({ _ in }) {}
            let log = try logReplay.start(now: 0)
            let appender = log.makeAppender()
            for (key, number, kind) in records {
                [key, UInt8(number)].withUnsafeBytes { bytes in
                    let key = UnsafeRawBufferPointer(rebasing: bytes[..<1])
                    let value = UnsafeRawBufferPointer(rebasing: bytes[(kind == .live ? 1 : 2)...])
                    let version = Version(rawValue: number)
                    appender.append(LogRecord(key: key, value: value, version: version, deadline: 0, kind: kind))
                }
            }
            more(log, appender)
            try log.close()
        }
        try write(
            "n1",
            (0..<50).map { ($0, 2, .live) } + [(0, 3, .deleted), (1, 4, .live), (2, 9, .live), (2, 2, .live)]
        )
        try write("n2", (0..<50).map { ($0, 2, .live) } + [(1, 3, .deleted), (2, 1, .live), (3, 2, .deleted)])
        let archive = try RecordArchive(["\(folder)/n1", "\(folder)/n2"])
        var batches = archive.batches(try archive.read(), indexLimit: 20)
        var found: [[UInt8]] = []
        while let batch = try await batches.next() { found += batch.records.map { $0.key + $0.value } }
        #expect(found.sorted { $0[0] < $1[0] } == [[1, 4], [2, 2]] + (4..<50).map { [$0, 2] })

        // Keys 0 and 2 are of one shard, and key 1 of the other.
        try write("n4", (0..<3).map { ($0, 2, .live) }) { log, appender in
            log.setNote("routing", to: [2] + [UInt8](repeating: 0, count: 15))
            [UInt8]([0]).withUnsafeBytes { appender.append(.isErased, of: KeyRouting(shardCount: 2).shard(of: $0)) }
            [UInt8]([1]).withUnsafeBytes { key in
                let (old, new) = (Version(rawValue: 2), Version(rawValue: 3))
                appender.append(together: [LogEntry.renewal(.init(key: key, previous: old, version: new, deadline: 7))])
            }
        }
        let erased = try RecordArchive(["\(folder)/n4"])
        batches = erased.batches(try erased.read())
        #expect(try await batches.next()?.records.map { $0.key + $0.value + [UInt8($0.deadline)] } == [[1, 2, 7]])

        // An eviction erases the records only once the catch-up is complete.
        for (name, ending, count) in [("n5", [], 3), ("n6", [ShardEvent.isAt(Version(rawValue: 9))], 1)] {
            try write(name, (0..<3).map { ($0, 2, .live) }) { log, appender in
                log.setNote("routing", to: [2] + [UInt8](repeating: 0, count: 15))
                let shard = [UInt8]([0]).withUnsafeBytes(KeyRouting(shardCount: 2).shard(of:))
                let eviction = [ShardEvent.isKept, .isErased, .isInconsistent(Version(rawValue: 2))]
                for event in eviction + ending { appender.append(event, of: shard) }
            }
            let evicted = try RecordArchive(["\(folder)/\(name)"])
            batches = evicted.batches(try evicted.read())
            #expect(try await batches.next()?.records.count == count)
        }

        // A data directory brings its quarantined copies, once.
        try write("n3", [(0, 2, .live)])
        try write("n3/set-aside-1-2-3", [(1, 1, .live), (2, 1, .live)])
        let survey = try RecordArchive(["\(folder)/n3/"]).read()
        #expect(survey.recordCount == 3)
    }
}
