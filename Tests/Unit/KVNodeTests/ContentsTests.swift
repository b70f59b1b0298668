import KVCore
import KVMetadata
import KVWire
import Testing

@testable import KVNode

@Suite struct ContentsTests {
    private func makeServer(recordCount count: Int) throws -> (Server, [[UInt8]: [UInt8]]) {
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

    /// Reads shard 1 to the end by following the page tokens.
    private func allPages(from server: Server, maxPageBytes: Int) throws -> [GetShardContentsResponse] {
        var pages: [GetShardContentsResponse] = []
        var token: [UInt8] = []
        repeat {
            let page = try server.call(GetShardContentsRequest(shard: 1, pageToken: token, maxPageBytes: maxPageBytes))
            pages.append(page)
            token = page.nextPageToken
        } while !token.isEmpty
        return pages
    }

    @Test(arguments: [0, 1, 2000, 1 << 20]) func pagesShowEveryRecordOnce(pageBytes: Int) throws {
        let (server, values) = try makeServer(recordCount: 300)
        let pages = try allPages(from: server, maxPageBytes: pageBytes)
        var found: [[UInt8]: ShardValue] = [:]
        for record in pages.flatMap(\.values) {
            #expect(found[record.key] == nil)
            found[record.key] = record
        }
        #expect(found.mapValues(\.value) == values)
        switch pageBytes {
        case 0: #expect(pages.count == 1)
        // All records would fit into 1 MiB, but a page also ends after a few steps.
        case 1 << 20: #expect(pages.count <= 3)
        default: #expect(pages.count > 3)
        }
        for (key, record) in found {
            let metadata = try server.call(GetRequest(key: key, withMetadata: true))
            #expect(record.version == metadata.version)
            #expect(record.ttlMillisecondsRemaining == metadata.ttlMillisecondsRemaining)
            #expect(record.kind == .live)
        }
    }

    @Test func onlyPeersReceiveTombstonesAndExpiredValues() throws {
        let server = Server(shardCount: 1)
        _ = try server.call(SetRequest(key: [1], value: [1], ttlMilliseconds: 10))
        let secondSetVersion = try server.call(SetRequest(key: [2], value: [2], withVersion: true)).version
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
        #expect(try copy(since: secondSetVersion) == [[2]: .deleted])
        #expect(try server.call(GetShardContentsRequest(shard: 1)).values.isEmpty)
    }

    /// Steps and pages let the server handle other requests while it reads a large shard.
    @Test func aLargeShardIsReadInSteps() throws {
        let server = Server(shardCount: 1)
        for number in 0..<8000 { _ = try server.call(SetRequest(key: Array("\(number)".utf8), value: [1])) }
        #expect(try server.call(GetShardContentsRequest(shard: 1)).values.count == 8000)
        #expect(server.steps > 2)
        let page = try server.call(GetShardContentsRequest(shard: 1, maxPageBytes: 4 << 20))
        #expect((100..<8000).contains(page.values.count))
        #expect(!page.nextPageToken.isEmpty)
        #expect(server.steps > 2)
    }

    /// One shard has a digest of half a megabyte, and many shards have small ones.
    @Test(arguments: [1, 8, 1000]) func statusResponseIsBuiltIncrementally(shardCount: Int) throws {
        let server = Server(shardCount: shardCount)
        let twin = Server(shardCount: shardCount)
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

    /// A page ends after scanning a limited number of records, even if it returns none of them.
    @Test func skippedTombstonesCountTowardPageScanLimit() throws {
        let server = Server(shardCount: 1)
        for number in 0..<8000 {
            _ = try server.call(SetRequest(key: Array("\(number)".utf8), value: []))
            _ = try server.call(DeleteRequest(key: Array("\(number)".utf8)))
        }
        _ = try server.call(SetRequest(key: [1], value: [1]))
        let pages = try allPages(from: server, maxPageBytes: 1 << 20)
        let records = pages.flatMap(\.values)
        #expect(pages.count > 2)
        #expect(records.count == 1)
    }

    @Test func oversizedShardContentsRequirePagination() throws {
        let limits = Limits(maxKeyBytes: 100, maxValueBytes: 1000)
        let server = Server(shardCount: 1, limits: limits, memoryLimitBytes: 8 << 20)
        for number in 1...700 {
            _ = try server.call(SetRequest(key: Array("\(number)".utf8), value: [UInt8](repeating: 1, count: 900)))
            // The size limit of an unpaged response depends on the node's memory, not on the maximum value size.
            if number == 100 { #expect(try server.call(GetShardContentsRequest(shard: 1)).values.count == 100) }
        }
        let error = #expect(throws: RPCError.self) { try server.call(GetShardContentsRequest(shard: 1)) }
        #expect(error?.code == .resourceExhausted)
        #expect(error?.reason == .tooLarge)
        #expect(error?.message.contains("max_page_bytes") == true)
        // A page of 3,000 bytes exceeds the frame limit too, so the server shrinks it to one record.
        let page = try server.call(GetShardContentsRequest(shard: 1, maxPageBytes: 3000))
        #expect(page.values.count == 1)
        #expect(!page.nextPageToken.isEmpty)
    }

    /// The records of each step fit into a frame, but those of the whole page do not.
    @Test func pageExceedingFrameLimitRestartsWithoutLossOrDuplicates() throws {
        let server = Server(shardCount: 1, limits: Limits(maxKeyBytes: 100, maxValueBytes: 1000))
        for number in 0..<1000 { _ = try server.call(SetRequest(key: Array("\(number)".utf8), value: [1])) }
        let pages = try allPages(from: server, maxPageBytes: 1 << 20)
        let keys = pages.flatMap(\.values).map(\.key)
        #expect(keys.count == 1000)
        #expect(Set(keys).count == 1000)
    }

    @Test func staleOrMalformedPageTokensAreRejected() throws {
        let (server, _) = try makeServer(recordCount: 50)
        let token = try server.call(GetShardContentsRequest(shard: 1, maxPageBytes: 1)).nextPageToken
        #expect(token.count == PageToken.byteCount)
        var foreignToken = token
        foreignToken[0] ^= 1
        let stale = #expect(throws: RPCError.self) {
            try server.call(GetShardContentsRequest(shard: 1, pageToken: foreignToken, maxPageBytes: 1))
        }
        #expect(stale?.code == .failedPrecondition)
        #expect(stale?.reason == .stalePage)
        let malformed = #expect(throws: RPCError.self) {
            try server.call(GetShardContentsRequest(shard: 1, pageToken: [1, 2], maxPageBytes: 1))
        }
        #expect(malformed?.code == .invalidArgument)
    }
}
