import KVCore
import KVDiskLog
import KVSharding
import KVWire
import SimulatedDisk
import Testing

@testable import KVNode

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
        let hint = try #require(try LogReplay(disk: disk, identity: nil).hint(NodeNote.recordCounts))
        #expect(NodeNote.numbers(hint) == [100])
    }

    @Test func aStalledDiskRefusesDurableWrites() {
        server.node.log?.flush { server.now.earlier(by: 6000) }
        #expect(
            server.exchange(set(1)).map { StatusCode(rawValue: UInt8($0.header.code & 0xFF)) } == [.resourceExhausted]
        )
        server.node.flushLog()
        #expect(server.exchange(set(2)).isEmpty)
    }

    /// The log drops the third record, because too much waits for the disk.
    @Test func afterADroppedRecordNothingIsDurableBeforeACheckpoint() {
        #expect(server.exchange(set(1, bytes: 5000) + set(2, bytes: 5000) + set(3)).isEmpty)
        server.node.flushLog()
        #expect(server.exchange([]).map(\.header.code) == Array(repeating: RPCError.notDurable.headerCode, count: 3))
        #expect(server.exchange(set(4)).map { $0.header.code != 0 } == [true])
        while server.node.advanceCheckpoint() {}
        #expect(server.exchange(set(5)).isEmpty)
        server.node.flushLog()
        #expect(server.exchange([]).map(\.header.code) == [0])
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

    @Test func withoutALogADurableWriteIsNotExecuted() {
        let server = Server(shardCount: 1)
        server.change(SettingsChange(durability: .durable))
        let error = server.submit(SetRequest(key: [1], value: [1])).error
        #expect(error?.code == .failedPrecondition && server.record([1]) == nil)
    }

    @Test func aWriteAndItsFlushTravelInOneStore() throws {
        let replicas = Replicas(hasDisks: true)
        _ = replicas.n1.submit(replicas.set([1], [1]))
        let stores = try replicas.n1.world.takeSent(to: ["n2"]).map { try StoreRequest(decoding: $0.payload) }
        #expect(stores.count == 1 && stores[0].flushes && stores[0].runs.count > MemoryLayout<EntryRun>.size)
    }

    /// No clock moves, and no disk flushes.
    @Test(arguments: 0..<2) func aReadOfADurableWriteWaitsForNoDisk(at index: Int) {
        let replicas = Replicas(hasDisks: true)
        let write = replicas.n1.submit(replicas.set([1], [1]))
        replicas.deliver(from: replicas.n1, to: replicas.all)
        let read = replicas.all[index].submit(GetRequest(key: [1]))
        while replicas.all.map({ replicas.deliver(from: $0, to: replicas.all) }).contains(true) {}
        #expect(read.response?.value == [1] && write.isWaiting)
    }

    @Test(arguments: 0..<3) func aWriteAndItsRepetitionWaitForEveryDisk(slow: Int) {
        let replicas = Replicas(hasDisks: true)
        let request = replicas.set([1], [1])
        let write = replicas.n1.submit(request)
        replicas.settle()
        for (index, server) in replicas.all.enumerated() where index != slow { server.node.flushLog() }
        let repeated = replicas.n1.submit(request)
        replicas.settleCommits()
        #expect(write.isWaiting && repeated.isWaiting)
        replicas.all[slow].node.flushLog()
        replicas.settle()
        #expect(write.response != nil && repeated.response != nil)
    }

    @Test func theDiskOfAnotherReplicaFails() {
        let replicas = Replicas(hasDisks: true)
        let write = replicas.n1.submit(replicas.set([1], [1]))
        replicas.settle()
        replicas.disks[2].setFaults { $0.failures = 1 }
        for _ in 0..<4 { for server in replicas.all { server.node.flushLog() } }
        replicas.settle()
        #expect(write.error?.code == .unknown)
    }

    @Test func aNewPrimaryAsksForTheFlushesOfARepeatedCall() {
        let replicas = Replicas(hasDisks: true)
        let (n2, n3, request) = (replicas.n2, replicas.n3, replicas.set([1], [1]))
        _ = replicas.n1.submit(request)
        replicas.settle()
        replicas.publish([n2, n3])
        let repeated = n2.submit(request)
        for server in [n2, n3] {
            replicas.settle([n2, n3])
            #expect(repeated.isWaiting)
            server.node.flushLog()
        }
        replicas.settle([n2, n3])
        #expect(repeated.response != nil)
    }
}
