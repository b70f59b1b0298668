import KVCore
import KVDiskLog
import KVMetadata
import KVShardMap
import KVWire
import SimulatedDisk
import Testing

@testable import KVNode
@testable import KVReplica

/// The answers of durable writes wait for the disks.
@Suite struct DurableTests {
    private let disk = SimulatedDisk(seed: 1)
    private let server: Server

    init() throws {
        server = Server(shardCount: 1, durableLog: try disk.startLog())
    }

    private func set(_ id: UInt32, bytes: Int = 1) -> [UInt8] {
        let request = SetRequest(key: [UInt8(id)], value: Array(repeating: 1, count: bytes))
        return Server.frame(.set, id, request.encoded())
    }

    @Test func eachIsAnsweredOnceAndOnlyAfterTheFlush() {
        let delete = Server.frame(.delete, 3, DeleteRequest(key: [1]).encoded())
        #expect(server.exchange(set(1) + set(2) + delete + set(4)).isEmpty)
        disk.setFaults { $0.failures = 1 }
        server.node.flushLog()
        #expect(server.exchange([]).isEmpty)
        disk.setFaults { $0.failures = 0 }
        server.node.flushLog()
        let headers = server.exchange([]).map(\.header)
        #expect(headers.map(\.requestID) == [1, 2, 3, 4] && headers.allSatisfy { $0.code == 0 })
    }

    @Test func theNextStartLearnsHowManyRecordsThereAre() throws {
        for id: UInt32 in 1...200 {
            _ = server.exchange(set(id, bytes: 1000))
            if id == 100 { _ = server.node.advanceCheckpoint() }
            server.node.flushLog()
        }
        disk.restart()
        let hint = try #require(try LogReplay(disk: disk, identity: nil).hint(NodeLogMetadata.recordCounts))
        #expect(NodeLogMetadata.numbers(hint) == [100])
    }

    /// The write-ahead log drops the third record, because too much waits for the disk.
    @Test func afterADroppedRecordNothingIsDurableBeforeACheckpoint() {
        #expect(server.exchange(set(1, bytes: 5000) + set(2, bytes: 5000) + set(3)).isEmpty)
        server.node.flushLog()
        #expect(server.exchange([]).isEmpty)
        while server.node.advanceCheckpoint() {}
        server.node.flushLog()
        #expect(server.exchange([]).map(\.header.code) == [0, 0, 0])
    }

    @Test func writesThatComeAfterAFlushWaitForTheNextOne() {
        #expect(server.exchange(set(1)).isEmpty && server.exchange(set(2)).isEmpty)
        server.node.flushLog()
        #expect(server.exchange(set(3)).map(\.header.requestID) == [1, 2])
        server.node.flushLog()
        #expect(server.exchange([]).map(\.header.requestID) == [3])
    }

    @Test func writesDoNotWaitForEverForADiskThatFails() {
        #expect(server.exchange(set(1)).isEmpty)
        disk.setFaults { $0.failures = 1 }
        server.node.flushLog()
        for _ in 0..<40 { server.node.tick() }
        #expect(server.submit(SetRequest(key: [2], value: [])).error?.message.contains("the disk is full") == true)
        server.now += 5000
        #expect(server.exchange([]).map { $0.header.code != 0 } == [true])
    }
}
