import KVCore
import KVLog
import KVWire
import SimulatedDisk
import Synchronization
import Testing

@testable import KVService

/// Durable writes that arrive together.
@Suite struct FlushGroupTests {
    private let disk = SimulatedDisk(seed: 1)
    private let server: Server

    init() throws {
        var configuration = RecordLog.Configuration()
        configuration.segmentBytes = 64 << 10
        configuration.frameBytes = 512
        configuration.maxBufferedBytes = 4 << 10
        let recovery = try Recovery(
            disk: disk,
            identity: LogIdentity(cluster: "test", node: "n1"),
            configuration: configuration
        )
        while recovery.loadNext({ _ in }) {}
        server = Server(durableLog: try recovery.start(now: World().now))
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
        #expect(server.owedCount == 0)
    }

    @Test func aWriteThatNamesALowerLevelDoesNotWaitAndIsLoggedToo() throws {
        let frames = DurabilityLevel.allCases.flatMap { level in
            var request = SetRequest(key: [level.rawValue], value: [1])
            request.durability = level
            return Server.frame(.set, UInt32(level.rawValue), request.encoded())
        }
        let levels = { (bytes: [UInt8]) in
            server.exchange(bytes).filter { $0.header.code == 0 }.map {
                DurabilityLevel(rawValue: UInt8($0.header.requestID))
            }
        }
        #expect(levels(frames) == [.logged, .memory])
        server.node.flushLog()
        #expect(levels([]) == [.ofServer, .durable])
        disk.restart()
        let recovery = try Recovery(disk: disk, identity: nil)
        var count = 0
        while recovery.loadNext({ _ in count += 1 }) {}
        #expect(count == 4)
    }

    @Test func theNextStartLearnsHowManyRecordsThereAre() throws {
        for id: UInt32 in 1...200 {
            _ = server.exchange(set(id, bytes: 1000))
            if id == 100 { _ = server.node.advanceCheckpoint() }
            server.node.flushLog()
        }
        disk.restart()
        let hint = try #require(try Recovery(disk: disk, identity: nil).hint(NodeNote.recordCounts))
        #expect(NodeNote.numbers(hint).count == 4 && NodeNote.numbers(hint).reduce(0, +) == 100)
    }

    @Test func aSmallRequestCostsTheLargeRecordThatItHolds() {
        let large = SetRequest(key: [1], value: Array(repeating: 1, count: 3000), version: Version(time: 9, writer: 2))
        _ = server.exchange(Server.frame(.set, 1, large.encoded()))
        server.node.flushLog()
        _ = server.exchange([])
        for version in [large.version, Version(time: 1, writer: 2)] {
            let stale = Server.frame(.set, 2, SetRequest(key: [1], value: [], version: version).encoded())
            #expect(server.exchange(stale + stale, outputLimit: 5000).isEmpty && server.handler.lateBytes == 6000)
            // The log has the record twice more, and takes it no further time before its flush.
            #expect(server.exchange(stale).map { Reason(rawValue: UInt8($0.header.code >> 8)) } == [.overloaded])
            server.node.flushLog()
            #expect(server.exchange([]).map(\.header.code) == [0, 0])
        }
    }

    /// Without a lease, each Get copies the value for its later answer.
    @Test func aGetThatWaitsCostsItsValue() {
        let key = server.key()
        _ = server.exchange(
            Server.frame(.set, 1, SetRequest(key: key, value: Array(repeating: 1, count: 3000)).encoded())
        )
        server.node.flushLog()
        server.node.table.setReadsUntil(1, 0)
        let get = Server.frame(.get, 2, GetRequest(key: key).encoded())
        _ = server.exchange(get + get + get + get, outputLimit: 5000)
        #expect(server.handler.lateBytes == 6000)
    }

    @Test func aStalledDiskRefusesDurableWrites() {
        server.node.log?.flush(now: server.now - 6000)
        #expect(
            server.exchange(set(1)).map { StatusCode(rawValue: UInt8($0.header.code & 0xFF)) } == [.resourceExhausted]
        )
        server.node.flushLog()
        #expect(server.exchange(set(2)).isEmpty)
    }

    /// A small request would send the large record in place to all replicas again.
    @Test(arguments: [0, 8 << 20]) func anOldVersionIsRefusedWhileMuchIsUnderWay(bytes: Int) {
        #expect(server.exchange(set(1, bytes: 1500)).isEmpty)
        server.node.flushLog()
        #expect(server.exchange([]).count == 1)
        server.node.broadcastBytes.store(bytes, ordering: .relaxed)
        let old = SetRequest(key: [1], value: [], version: Version(time: 1, writer: 2))
        let answers = server.exchange(Server.frame(.set, 2, old.encoded())).map(\.header.code)
        #expect(answers == (bytes == 0 ? [] : [Overload.error.headerCode]))
    }

    /// The third record makes the log drop the two before it, and is flushed itself.
    @Test func aFlushedRecordDoesNotVouchForADroppedOne() {
        #expect(server.exchange(set(1, bytes: 5000) + set(2, bytes: 5000) + set(3)).isEmpty)
        server.node.flushLog()
        let headers = server.exchange([]).map(\.header)
        #expect(headers.count == 3 && headers.prefix(2).allSatisfy { $0.code == RPCError.notDurable.headerCode })
    }

    @Test func writesThatComeAfterAFlushWaitForTheNextOne() {
        #expect(server.exchange(set(1)).isEmpty && server.exchange(set(2)).isEmpty)
        server.node.flushLog()
        #expect(server.exchange(set(3)).map(\.header.requestID) == [1, 2])
        server.node.flushLog()
        #expect(server.exchange([]).map(\.header.requestID) == [3])
    }

    @Test func writesDoNotWaitForEverForADiskThatFails() {
        #expect(server.exchange(set(1)).isEmpty && server.exchange(set(2)).isEmpty)
        disk.setFaults { $0.failures = 1 }
        for _ in 0..<4 { server.node.flushLog() }
        let headers = server.exchange([]).map(\.header)
        #expect(headers.map(\.requestID) == [1, 2] && headers.allSatisfy { $0.code != 0 })
    }
}
