import KVCore
import KVDiskLog
import KVMembership
import KVMetadata
import KVShardMap
import KVStorage
import KVWire
import SimulatedDisk
import Testing

@testable import KVNode
@testable import KVReplica

/// A value travels once: Touches replicate deadlines, and results refer to the table (S1, S5, S8).
@Suite struct SessionTests {
    private let session = [UInt8](repeating: 7, count: 4096)

    private func touch(_ key: [UInt8] = [1], in replicas: Replicas) -> TouchRequest {
        TouchRequest(key: key, withValue: true, ttlMilliseconds: 900_000, view: replicas.view, call: replicas.call())
    }

    private func callBytes(_ server: Server) -> Int { server.node.replicas.withReplica(1) { $0.calls.bytes } }

    @Test func aGetThatTouchesSendsAndKeepsNoValue() {
        let replicas = Replicas()
        replicas.store([1], session, ttl: 1000)
        let read = replicas.n1.submit(touch(in: replicas))
        #expect(replicas.n1.tailBytes < 200)
        replicas.settle()
        #expect(read.response?.value == session)
        for server in replicas.all {
            let record = server.record([1])
            #expect(record?.value == session && record?.version == read.response?.version)
            #expect(record?.deadline ?? 0 > server.now.milliseconds + 800_000 && callBytes(server) < 2000)
        }
    }

    @Test(arguments: [false, true]) func theNextPrimaryRepeatsAValueThatWasReplacedSince(isDeleted: Bool) {
        let replicas = Replicas()
        replicas.store([1], session)
        let requests = (0..<10).map { _ in touch(in: replicas) }
        let reads = requests.map(replicas.n1.submit)
        if isDeleted { _ = replicas.n1.submit(DeleteRequest(key: [1])) }
        replicas.store([1], Array(repeating: 8, count: 4096))
        #expect((4096..<2 * 4096).contains(callBytes(replicas.n2)), "one copy serves all results")
        replicas.publish([replicas.n2])
        for (request, read) in zip(requests, reads) {
            #expect(read.response?.value == session && replicas.n2.submit(request).response == read.response)
        }
    }

    @Test func aTransactionsResultsReferToTheValuesThatTheyRead() {
        let replicas = Replicas()
        replicas.store([1], session)
        let get = TransactRequest.Operation(request: .get(GetRequest(key: [1])))
        let set = TransactRequest.Operation(request: .set(SetRequest(key: [1], value: Array(repeating: 9, count: 50))))
        let request = TransactRequest(then: [get, set, get], view: replicas.view, call: replicas.call())
        let first = replicas.n1.submit(request)
        #expect(replicas.n1.tailBytes < 400)
        replicas.settle()
        replicas.publish([replicas.n3])
        #expect(first.response?.results.map(\.value.count) == [4096, 0, 50])
        #expect(replicas.n3.submit(request).response == first.response)
    }

    /// One Touch is uncommitted when n3 joins, and another one comes after n3 has its pages.
    @Test func aJoiningReplicaGetsRenewedValuesAndTheirResults() {
        let replicas = Replicas(members: 2)
        let (n1, n2, n3) = (replicas.n1, replicas.n2, replicas.n3)
        for key: UInt8 in 1...2 { replicas.store([key], session) }
        let early = touch([1], in: replicas)
        let read = n1.submit(early)
        _ = n1.world.takeSent().map { $0.complete(.failure(.connectionLost)) }
        replicas.publish([n1, n2], joining: [n3])
        n3.node.membership.copy(1, from: "n2", id: 1)
        replicas.deliver(from: n3, to: [n2])
        for _ in 0..<3 { replicas.settle() }
        let late = n1.submit(touch([2], in: replicas))
        #expect(n1.tailBytes > 4096)
        replicas.settle()
        #expect(n3.record([1])?.version == read.response?.version && n3.record([2])?.version == late.response?.version)
        #expect(callBytes(n3) < 4096)
        replicas.publish([n3])
        #expect(read.response?.value == session && n3.submit(early).response == read.response)
    }

    @Test func aRenewalAloneWouldNotDoForAJoiningReplica() {
        let replicas = Replicas(members: 2, ablations: [.wholeRecords])
        replicas.store([1], session)
        replicas.publish([replicas.n1, replicas.n2], joining: [replicas.n3])
        _ = replicas.n1.submit(touch(in: replicas))
        replicas.settle()
        #expect(replicas.n3.last == replicas.n1.last && replicas.n3.record([1]) == nil)
    }

    @Test(arguments: [0, 77] as [UInt64]) func aCallToAnotherShardFreesTheResultsOfItsLane(lane: UInt64) {
        let replicas = Replicas(shardCount: 2)
        let (key, other) = (replicas.n1.key(shard: 1), replicas.n1.key(shard: 2))
        replicas.store(key, session)
        var (read, next) = (touch(key, in: replicas), replicas.set(other, [1]))
        (read.call.lane, next.call.lane, next.call.client, next.call.began) = (lane, lane, 8, read.call.began + 1)
        _ = replicas.n1.submit(read)
        replicas.store(key, [2])
        _ = replicas.n1.submit(next)
        replicas.settle()
        for server in replicas.all {
            server.maintain(milliseconds: 2 * RetentionHistory.period)
            #expect((callBytes(server) < 4096) == (lane != 0))
        }
        let version = replicas.n1.record(key)?.version
        #expect(replicas.n1.submit(read).error?.reason == (lane == 0 ? nil : .tooOld))
        #expect(replicas.n1.record(key)?.version == version, "it is not executed again")
    }

    @Test func aCallKeepsItsResultIfItsClientsClockWasSetBack() {
        let replicas = Replicas(shardCount: 2)
        let (key, other) = (replicas.n1.key(shard: 1), replicas.n1.key(shard: 2))
        replicas.store(key, session)
        var (read, earlier) = (touch(key, in: replicas), replicas.set(other, [1]))
        (read.call.lane, earlier.call.lane, earlier.call.client, earlier.call.began) = (77, 77, 8, read.call.began + 1)
        _ = replicas.n1.submit(earlier)
        replicas.settle()
        _ = replicas.n1.submit(read)
        replicas.store(key, [2])
        for server in replicas.all { server.maintain(milliseconds: 2 * RetentionHistory.period) }
        #expect(replicas.n1.submit(read).error == nil)
    }

    @Test(arguments: [false, true]) func aDiskGetsOnlyTheDeadline(hasCheckpoint: Bool) throws {
        let replicas = Replicas(hasDisks: true)
        let value = Array(session.prefix(1000))
        func write(_ request: some MutationRequest) {
            _ = replicas.n1.submit(request)
            replicas.settle()
            for server in replicas.all { server.node.flushLog() }
            replicas.settle()
        }
        write(replicas.set([1], value, ttl: 1000))
        if hasCheckpoint { _ = replicas.n2.node.advanceCheckpoint(isWanted: true) }
        for _ in 0..<3 {
            write(touch(in: replicas))
            if hasCheckpoint { _ = replicas.n2.node.advanceCheckpoint() }
        }
        while replicas.n2.node.advanceCheckpoint() {}
        replicas.disks[1].restart()
        let logReplay = try LogReplay(disk: replicas.disks[1], identity: nil)
        let found = try ReplayedShards(
            logReplay,
            pool: MemoryPool(hashSeed: 1),
            routing: replicas.n2.node.cluster.routing
        )
        let record = found.copies[1]?.records.withRecord([1]) { (Array($0.value), $0.version) }
        #expect(record?.0 == value && record?.1 == replicas.n1.last)
        #expect(logReplay.report.files.reduce(0) { $0 + $1.bytes - 4096 } < 3000)
    }

    @Test func aTransactionThatFitsOnlyAsRenewalsWaitsForAJoiningReplica() {
        let replicas = Replicas(members: 2)
        let limit = replicas.n1.node.table.settings.maxEntryBytes
        let keys = (1...8).map { [UInt8($0)] }
        for key in keys { replicas.store(key, [UInt8](repeating: 1, count: limit / 7)) }
        replicas.publish([replicas.n1, replicas.n2], joining: [replicas.n3])
        let touches = keys.map {
            TransactRequest.Operation(request: .touch(TouchRequest(key: $0, ttlMilliseconds: 1000)))
        }
        let request = TransactRequest(then: touches, view: replicas.view, call: replicas.call())
        #expect(replicas.n1.submit(request).error?.reason == .notReady)
    }
}
