import KVCore
import KVMetadata
import KVWire
import Testing

@testable import KVNode

@Suite struct ContentsTests {
    private func filled(_ count: Int) throws -> (Server, [[UInt8]: [UInt8]]) {
        let server = Server(shardCount: 1)
        var values: [[UInt8]: [UInt8]] = [:]
        for number in 0..<count {
            let key = Array("key \(number)".utf8)
            let value = [UInt8](repeating: UInt8(number & 255), count: number % 500)
            _ = try server.call(SetRequest(key: key, value: value, ttlMilliseconds: number % 2 == 0 ? 0 : 5000))
            values[key] = value
        }
        return (server, values)
    }

    @Test(arguments: [0, 1, 2000, 1 << 20]) func pagesShowEveryRecordOnce(pageBytes: Int) throws {
        let (server, values) = try filled(300)
        var found: [[UInt8]: ShardValue] = [:]
        var token: [UInt8] = []
        var pages = 0
        repeat {
            let page = try server.call(
                GetShardContentsRequest(shard: 1, pageToken: token, maxPageBytes: pageBytes)
            )
            for value in page.values { #expect(found.updateValue(value, forKey: value.key) == nil) }
            token = page.nextPageToken
            pages += 1
        } while !token.isEmpty
        #expect(found.mapValues(\.value) == values)
        // A large page ends by the work of a few steps.
        #expect(pageBytes == 0 ? pages == 1 : (pages <= 3) == (pageBytes == 1 << 20))
        for (key, record) in found {
            let metadata = try server.call(GetRequest(key: key, withMetadata: true))
            #expect(record.version == metadata.version)
            #expect(record.ttlMillisecondsRemaining == metadata.ttlMillisecondsRemaining && record.kind == .live)
        }
    }

    @Test func onlyPeersReceiveTombstonesAndExpiredValues() throws {
        let server = Server(shardCount: 1)
        _ = try server.call(SetRequest(key: [1], value: [1], ttlMilliseconds: 10))
        let second = try server.call(SetRequest(key: [2], value: [2], withVersion: true)).version
        _ = try server.call(DeleteRequest(key: [2]))
        server.now += 10
        func copy(since: Version = .none) throws -> [[UInt8]: RecordKind] {
            let request = GetShardContentsRequest(shard: 1, copy: ShardCopy(part: .records, view: 0, since: since))
            return Dictionary(uniqueKeysWithValues: try server.call(request).values.map { ($0.key, $0.kind) })
        }
        let error = #expect(throws: RPCError.self) { try copy() }
        #expect(error?.code == .unauthenticated)
        server.handler.access.update(1) { $0.isMember = true }
        #expect(try copy() == [[1]: .live, [2]: .deleted])
        #expect(try copy(since: second) == [[2]: .deleted])
        #expect(try server.call(GetShardContentsRequest(shard: 1)).values.isEmpty)
    }

    /// Others are served between two steps, and between two pages.
    @Test func aLargeShardIsReadInSteps() throws {
        let server = Server(shardCount: 1)
        for number in 0..<8000 { _ = try server.call(SetRequest(key: Array("\(number)".utf8), value: [1])) }
        #expect(try server.call(GetShardContentsRequest(shard: 1)).values.count == 8000)
        #expect(server.steps > 2)
        let page = try server.call(GetShardContentsRequest(shard: 1, maxPageBytes: 4 << 20))
        #expect((100..<8000).contains(page.values.count) && !page.nextPageToken.isEmpty)
        #expect(server.steps > 2)
    }

    /// One shard has a digest of half a megabyte, and many shards have small ones.
    @Test(arguments: [1, 8, 1000]) func statusResponseIsBuiltIncrementally(shardCount: Int) throws {
        let (server, twin) = (Server(shardCount: shardCount), Server(shardCount: shardCount))
        let set = SetRequest(key: server.key(shard: shardCount), value: [1], withVersion: true)
        let version = try server.call(set).version
        let shards = try server.call(GetStatusRequest()).shards
        #expect(shards.last?.lastVersion == version)
        #expect(server.steps > 25)
        #expect(shards.map(\.shard) == Array(1...shardCount))
        #expect(shards.filter { $0.digest != 0 }.map { [$0.shard, Int($0.keys)] } == [[shardCount, 1]])
        _ = try twin.call(set)
        #expect(try twin.call(GetStatusRequest()).shards.map(\.digest) == shards.map(\.digest))
    }

    /// A page ends by what was looked at, though there is nothing to show.
    @Test func skippedTombstonesCountTowardPageScanLimit() throws {
        let server = Server(shardCount: 1)
        for number in 0..<8000 {
            _ = try server.call(SetRequest(key: Array("\(number)".utf8), value: []))
            _ = try server.call(DeleteRequest(key: Array("\(number)".utf8)))
        }
        _ = try server.call(SetRequest(key: [1], value: [1]))
        var (token, pages, found): ([UInt8], Int, Int) = ([], 0, 0)
        repeat {
            let page = try server.call(GetShardContentsRequest(shard: 1, pageToken: token, maxPageBytes: 1 << 20))
            (token, pages, found) = (page.nextPageToken, pages + 1, found + page.values.count)
        } while !token.isEmpty
        #expect(pages > 2 && found == 1)
    }

    @Test func oversizedShardContentsRequirePagination() throws {
        let limits = Limits(maxKeyBytes: 100, maxValueBytes: 1000)
        let server = Server(shardCount: 1, limits: limits, memoryLimitBytes: 8 << 20)
        for number in 1...700 {
            _ = try server.call(SetRequest(key: Array("\(number)".utf8), value: [UInt8](repeating: 1, count: 900)))
            // The node's memory limits a whole shard, and the largest value does not.
            if number == 100 { #expect(try server.call(GetShardContentsRequest(shard: 1)).values.count == 100) }
        }
        let error = #expect(throws: RPCError.self) { try server.call(GetShardContentsRequest(shard: 1)) }
        #expect(error?.code == .resourceExhausted && error?.reason == .tooLarge)
        #expect(error?.message.contains("max_page_bytes") == true)
        // Pages of 3,000 bytes fit no frame either: they come one record at a time.
        let page = try server.call(GetShardContentsRequest(shard: 1, maxPageBytes: 3000))
        #expect(page.values.count == 1 && !page.nextPageToken.isEmpty)
    }

    /// Each step finds its records small enough, but all together are too many.
    @Test func pageExceedingFrameLimitRestartsWithoutLossOrDuplicates() throws {
        let server = Server(shardCount: 1, limits: Limits(maxKeyBytes: 100, maxValueBytes: 1000))
        for number in 0..<1000 { _ = try server.call(SetRequest(key: Array("\(number)".utf8), value: [1])) }
        var (token, keys): ([UInt8], [[UInt8]]) = ([], [])
        repeat {
            let page = try server.call(GetShardContentsRequest(shard: 1, pageToken: token, maxPageBytes: 1 << 20))
            (token, keys) = (page.nextPageToken, keys + page.values.map(\.key))
        } while !token.isEmpty
        #expect(keys.count == 1000 && Set(keys).count == 1000)
    }

    @Test func staleOrMalformedPageTokensAreRejected() throws {
        let (server, _) = try filled(50)
        let token = try server.call(GetShardContentsRequest(shard: 1, maxPageBytes: 1)).nextPageToken
        #expect(token.count == PageToken.byteCount)
        var foreign = token
        foreign[0] ^= 1
        let stale = #expect(throws: RPCError.self) {
            try server.call(GetShardContentsRequest(shard: 1, pageToken: foreign, maxPageBytes: 1))
        }
        #expect(stale?.code == .failedPrecondition && stale?.reason == .stalePage)
        let malformed = #expect(throws: RPCError.self) {
            try server.call(GetShardContentsRequest(shard: 1, pageToken: [1, 2], maxPageBytes: 1))
        }
        #expect(malformed?.code == .invalidArgument)
    }
}
