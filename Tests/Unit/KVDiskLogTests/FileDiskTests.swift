import Foundation
import KVDiskLog
import Synchronization
import Testing

/// On the file system.
@Suite struct FileDiskTests {
    private static func newPath() -> String { NSTemporaryDirectory() + "shardkv-log-\(UUID().uuidString)" }

    private static func withFolder(_ body: (String) throws -> Void) throws {
        let path = newPath()
        defer { try? FileManager.default.removeItem(atPath: path) }
        try body(path)
    }

    @Test func oneProcessHasADirectory() throws {
        try Self.withFolder { path in
            #expect(throws: DiskError.self) { try FileDisk(path: path, creates: false) }
            let disk = try FileDisk(path: path, creates: true)
            #expect(throws: DiskError("use \(path)", "another process is using it")) {
                try FileDisk(path: path, creates: false)
            }
            _ = consume disk
            #expect(throws: Never.self) { try FileDisk(path: path, creates: false) }
        }
    }

    /// Event loops append while one thread writes and another one makes checkpoints.
    @Test func threadsShareALog() async throws {
        let path = Self.newPath()
        defer { try? FileManager.default.removeItem(atPath: path) }
        let table = Table()
        var configuration = WriteAheadLog.Configuration.small
        configuration.maxBufferedBytes = .max
        let log = try Loaded(FileDisk(path: path, creates: true), configuration).logReplay.start(now: 0)
        await withTaskGroup { group in
            for loop in 0..<4 {
                group.addTask { await Self.append(loop, to: log.makeAppender(), table) }
            }
            let writer = Task {
                while !Task.isCancelled {
                    log.flush(now: 0)
                    await Task.yield()
                }
            }
            let sweeper = Task {
                while !Task.isCancelled {
                    #expect(throws: Never.self) { try log.checkpoint(table.contents.values) }
                    while log.tidy() {}
                    await Task.yield()
                }
            }
            await group.waitForAll()
            writer.cancel()
            sweeper.cancel()
            await writer.value
            await sweeper.value
        }
        #expect(log.state == .healthy)
        try log.close()

        let copy = Self.newPath()
        defer { try? FileManager.default.removeItem(atPath: copy) }
        try FileManager.default.copyItem(atPath: path, toPath: copy)
        let loaded = try Loaded(FileDisk(path: copy, creates: false))
        #expect(loaded.rows == table.contents)
        #expect(loaded.logReplay.report.hasEverything, "\(loaded.faults)")
    }

    private static func append(_ loop: Int, to appender: LogAppender, _ table: Table) async {
        for number in 1...1000 {
            let row = Row("\(loop) \(number % 50)", "v", at: UInt64(number))
            table.store(row)
            appender.append(row)
            if number % 100 == 0 { await Task.yield() }
        }
    }

    /// As a quota does: the process goes on, and so does the log once there is room.
    @Test func aLimitOnFilesEndsNoProcess() async throws {
        await #expect(processExitsWith: .success) {
            try Self.withFolder { path in
                let log = try Loaded(FileDisk(path: path, creates: true)).logReplay.start(now: 0)
                let appender = log.makeAppender()
                setrlimit(__rlimit_resource_t(1), [rlimit(rlim_cur: 6 << 10, rlim_max: .max)])
                for time in 1...2000 {
                    appender.append(Row("k\(time % 10)", "value", at: UInt64(time)))
                    log.flush(now: 0)
                }
                precondition(log.state != .healthy, "the limit has no effect")
                setrlimit(__rlimit_resource_t(1), [rlimit(rlim_cur: .max, rlim_max: .max)])
                log.flush(now: 0)
                while log.tidy() {}
                try log.checkpoint([Row("k0", "value", at: 2000)])
                appender.append(Row("last", "value", at: 3000))
                precondition(log.flush(now: 0) && log.state == .healthy, "\(log.state)")
            }
        }
    }
}

private final class Table: Sendable {
    private let rows = Mutex<[String: Row]>([:])

    var contents: [String: Row] { rows.withLock { $0 } }

    func store(_ row: Row) { rows.withLock { $0[row.key] = row } }
}
