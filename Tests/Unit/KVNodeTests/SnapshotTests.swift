import KVCore
import KVHistory
import KVShardMap
import KVStorage
import KVWire
import Synchronization
import Testing

@testable import KVNode
@testable import KVReplica

/// GetShardContents with `snapshot`, as a backup uses it.
@Suite struct SnapshotTests {
    private func request(_ token: [UInt8] = [], pageBytes: Int = 1000) -> GetShardContentsRequest {
        var request = GetShardContentsRequest(shard: 1, pageToken: token, maxPageBytes: pageBytes)
        request.snapshot = true
        return request
    }

    private func key(_ number: Int) -> [UInt8] { Array("key \(number)".utf8) }

    private func filled(_ count: Int, bytes: Int = 1, _ server: Server = Server(shardCount: 1)) throws -> Server {
        for number in 0..<count {
            _ = try server.call(SetRequest(key: key(number), value: Array(repeating: 1, count: bytes)))
        }
        return server
    }

    private func savedBytes(_ server: Server) -> Int {
        server.node.budget.snapshots.load(ordering: .relaxed)
    }

    /// More keys are written between two pages than a page holds, and the tables grow meanwhile.
    @Test(arguments: [1, 1000, 0]) func itHasEachKeyOnceAsItWasAtTheFirstPage(pageBytes: Int) throws {
        let server = try filled(300)
        var random = SeededRandom(seed: 1)
        var (found, token) = ([ShardValue](), [UInt8]())
        repeat {
            let page = try server.call(request(token, pageBytes: pageBytes))
            found += page.values
            token = page.nextPageToken
            for _ in 0..<10 {
                _ = try server.call(SetRequest(key: key(random.number(0...900)), value: [2]))
                _ = try server.call(DeleteRequest(key: key(random.number(0...900))))
            }
        } while !token.isEmpty
        #expect(found.count == 300 && Set(found.map(\.key)) == Set((0..<300).map(key)))
        #expect(found.allSatisfy { $0.value == [1] } && savedBytes(server) == 0)
    }

    @Test func itsFirstPageWaitsForTheCommit() {
        let replicas = Replicas()
        _ = replicas.n1.submit(replicas.set([1], [1]))
        let page = replicas.n1.submit(request())
        #expect(page.isWaiting)
        replicas.settle()
        #expect(page.response?.values.map(\.key) == [[1]])
    }

    /// C4.
    @Test func onePageFindsTheFewChangesOfALargeShard() throws {
        let server = try filled(2000)
        var changes = request(pageBytes: 0)
        changes.since = try server.call(request()).position
        _ = try server.call(SetRequest(key: key(1), value: [2]))
        _ = try server.call(DeleteRequest(key: key(2)))
        let page = try server.call(changes)
        #expect(page.nextPageToken.isEmpty)
        #expect(page.values.sorted { $0.version < $1.version }.map(\.deleted) == [false, true])
        changes.since = page.position
        #expect(try server.call(changes).values.isEmpty)
        changes.since = Version(rawValue: .max)
        #expect(try server.call(changes).isGap)
        changes.staleAllowed = true
        #expect(server.submit(changes).error?.code == .invalidArgument)
    }

    /// C3.
    @Test func tombstonesThatGoBetweenTwoPagesMakeAGap() throws {
        let server = try filled(20)
        var changes = request(pageBytes: 1)
        changes.since = try server.call(request()).position
        for number in 0..<20 { _ = try server.call(DeleteRequest(key: key(number))) }
        let first = try server.call(changes)
        #expect(!first.isGap)
        server.node.table.records(1)?.store.raisePurgeVersion(to: first.position)
        changes.pageToken = first.nextPageToken
        #expect(try server.call(changes).isGap)
    }

    @Test func aTokenIsGoodOnceAndNotForEver() throws {
        let server = try filled(100)
        let first = try server.call(request()).nextPageToken
        let second = try server.call(request(first)).nextPageToken
        #expect(server.submit(request(first)).error?.reason == .stalePage)
        _ = try filled(100, server)
        #expect(savedBytes(server) > 0)
        server.now += ShardSnapshot.idleMilliseconds + 1
        server.node.runHousekeeping()
        #expect(server.submit(request(second)).error?.reason == .stalePage && savedBytes(server) == 0)
    }

    @Test func aReaderThatIsTooSlowLosesItsSnapshotAndNoWriteFails() throws {
        let limits = Limits(maxKeyBytes: 100, maxValueBytes: 100_000)
        let server = try filled(100, bytes: 100_000, Server(shardCount: 1, limits: limits, memoryLimitBytes: 16 << 20))
        let token = try server.call(request()).nextPageToken
        _ = try filled(100, bytes: 100_000, server)
        #expect(savedBytes(server) == 0 && server.submit(request(token)).error?.reason == .stalePage)
    }

    @Test func aWriteThatFindsNoMemoryRepeatsNoKey() throws {
        let server = try filled(20, Server(shardCount: 1, memoryLimitBytes: 16 << 20))
        var page = try server.call(request(pageBytes: 1))
        server.node.pool.limitBytes = 1
        for number in 0..<20 {
            let write = SetRequest(key: key(number), value: Array(repeating: 2, count: 100_000))
            #expect(server.submit(write).error?.reason == .memoryFull)
        }
        var count = page.values.count
        while !page.nextPageToken.isEmpty {
            page = try server.call(request(page.nextPageToken))
            count += page.values.count
        }
        #expect(count == 20)
    }
}
