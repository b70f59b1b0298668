import Foundation
import KVCore
import KVDiskLog
import KVOperations
import Testing

@testable import ShardKVCommand

@Suite struct LogCommandTests {
    @Test func checkTellsWhatADirectoryHolds() throws {
        let path = NSTemporaryDirectory() + "shardkv-log-\(UUID().uuidString)"
        defer { try? FileManager.default.removeItem(atPath: path) }
        do {
            let identity = LogIdentity(cluster: "c1", node: "n1")
            let logReplay = try LogReplay(disk: FileDisk(path: path, creates: true), identity: identity)
            #expect(!logReplay.loadNext { _ in })
            let log = try logReplay.start(now: 0)
            let appender = log.makeAppender()
            for kind in [RecordKind.live, .live, .deleted] {
                let key = UnsafeRawBufferPointer(start: nil, count: 0)
                appender.append(LogRecord(key: key, value: key, version: .none, deadline: 0, kind: kind))
            }
            try log.close()
        }
        let report = try LogCommand.Check.read(path).report
        let text = report.text.split(separator: "\n")
        #expect(text[0] == "FILE   RECORDS  TOMBSTONES  BYTES")
        #expect(text[1].hasSuffix("3        1           4176"))
        #expect(text[2] == "node n1 of cluster c1: intact, closed cleanly")
    }

    @Test func checkRefusesOtherDirectories() throws {
        let error = #expect(throws: CommandFailure.self) { try LogCommand.Check.read("/nowhere") }
        #expect(error?.line == "error: /nowhere: cannot open /nowhere: No such file or directory")
    }
}
