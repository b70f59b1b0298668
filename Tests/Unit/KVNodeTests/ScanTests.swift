import KVCore
import KVReplica
import KVStorage
import KVWire
import Synchronization
import Testing

@testable import KVNode

@Suite struct ScanTests {
    private func pages(_ request: ScanRequest, at server: Server) throws -> [ScanResponse] {
        var (request, pages) = (request, [ScanResponse]())
        repeat {
            pages.append(try server.call(request))
            request.pageToken = pages.last!.nextPageToken
        } while !request.pageToken.isEmpty
        return pages
    }

    @Test(arguments: [0, 1, 300]) func pagesHaveEachValueOfThePrefixOnce(pageBytes: Int) throws {
        let server = Server()
        let keys = (0..<200).map { Array("user/\($0)".utf8) }
        for key in keys + [Array("other".utf8), Array("use".utf8)] {
            _ = try server.call(SetRequest(key: key, value: key))
        }
        _ = try server.call(DeleteRequest(key: keys[0]))
        _ = try server.call(SetRequest(key: keys[1], value: [1], ttlMilliseconds: 5))
        server.now += 5
        let pages = try pages(ScanRequest(prefix: Array("user/".utf8), maxPageBytes: pageBytes), at: server)
        let items = pages.flatMap(\.items)
        #expect(items.count == 198 && Set(items.map(\.key)) == Set(keys[2...]))
        #expect(items.allSatisfy { $0.value == $0.key && $0.valueBytes == $0.key.count && !$0.version.isNone })
        #expect(pageBytes == 0 ? pages.count == 1 : pages.count > 5)
    }

    @Test(arguments: [1, 4]) func numericCursorsFitADoubleAndRepeatNoKey(shardCount: Int) throws {
        let server = Server(shardCount: shardCount)
        let keys = (0..<100).map { Array("\($0)".utf8) }
        for key in keys { _ = try server.call(SetRequest(key: key, value: [1])) }
        let pages = try pages(ScanRequest(pageToken: Array(repeating: 0, count: 8), maxPageBytes: 1), at: server)
        let found = pages.flatMap(\.items).map(\.key)
        #expect(pages.flatMap(\.items).allSatisfy { $0 == ScanResponse.Item(key: $0.key, value: [1]) })
        #expect(pages.count > 50 && found.count == keys.count && Set(found) == Set(keys))
        for token in pages.dropLast().map(\.nextPageToken) {
            try #require(token.count == 8)
            #expect(token[7] == 0)
            #expect(token[6] < 32)
        }
    }

    /// A numeric cursor names its table by 16 bits, which a follower's table may share with the primary's.
    @Test(arguments: [0, 8]) func aFollowerContinuesNoScanEvenOfItsOwnTable(tokenBytes: Int) throws {
        let replicas = Replicas()
        for number in 1...9 as ClosedRange<UInt8> { replicas.store([number], [number]) }
        var request = ScanRequest(pageToken: Array(repeating: 0, count: tokenBytes), maxPageBytes: 1)
        request.pageToken = try replicas.n1.call(request).nextPageToken
        replicas.publish([replicas.n2, replicas.n1, replicas.n3])
        replicas.settleCommits()
        let page = replicas.n1.submit(request)
        #expect(page.isWaiting)
        replicas.settle()
        #expect(page.response != nil)
    }

    @Test(arguments: [false, true], [false, true])
    func manyExpiriesEndAPageEarlyAndCostNoKey(isScan: Bool, lacksWorkingMemory: Bool) throws {
        let replicas = Replicas()
        let keys = (0..<1200).map { Array("\($0)".utf8) + Array(repeating: 0, count: 90) }
        for (number, key) in keys.enumerated() {
            _ = replicas.n1.submit(replicas.set(key, [1], ttl: number < 50 ? 0 : 1000))
        }
        replicas.settle()
        replicas.n1.now += 1000
        if lacksWorkingMemory { replicas.n1.node.budget.unlimitedBytes.store(0, ordering: .relaxed) }
        var found: [[UInt8]] = []
        var token: [UInt8] = []
        repeat {
            let request = GetShardContentsRequest(shard: 1, pageToken: token, maxPageBytes: 1 << 20)
            let contents = isScan ? nil : replicas.n1.submit(request)
            let scan = isScan ? replicas.n1.submit(ScanRequest(pageToken: token)) : nil
            #expect(replicas.n1.tailBytes < 90 << 10)
            replicas.settle()
            found += scan?.response?.items.map(\.key) ?? []
            found += contents?.response?.values.map(\.key) ?? []
            token = try #require(isScan ? scan?.response?.nextPageToken : contents?.response?.nextPageToken)
        } while !token.isEmpty
        #expect(found.count == 50 && Set(found) == Set(keys[..<50]))
    }

    @Test func theLargestValuesFitIntoAnswers() throws {
        let server = Server(shardCount: 1)
        for number in 0..<6 as Range<UInt8> {
            let value = [UInt8](repeating: number, count: number < 3 ? 1 << 20 : 100_000)
            _ = try server.call(SetRequest(key: [number], value: value))
        }
        let whole = try pages(ScanRequest(maxPageBytes: 4 << 20), at: server)
        #expect(whole.flatMap(\.items).count == 6)
        #expect(whole.allSatisfy { $0.encoded().count <= server.limits.maxPayloadBytes })
        let sizes = try pages(ScanRequest(keysOnly: true), at: server).flatMap(\.items)
        #expect(sizes.allSatisfy { $0.value.isEmpty } && sizes.reduce(0) { $0 + $1.valueBytes } == 3 << 20 + 300_000)
    }

    @Test func aPageWaitsForItsCommit() {
        let replicas = Replicas()
        _ = replicas.n1.submit(replicas.set([1], [2]))
        let page = replicas.n1.submit(ScanRequest())
        #expect(page.isWaiting)
        replicas.settle()
        #expect(page.response?.items.map(\.value) == [[2]])
    }

    @Test func anyNodeContinuesAScanAndANewPrimaryBeginsTheShardAgain() throws {
        let replicas = Replicas()
        for number in 1...9 as ClosedRange<UInt8> { replicas.store([number], [number]) }
        var request = ScanRequest(maxPageBytes: 1)
        func page(at server: Server) throws -> [[UInt8]] {
            let page = server.submit(request)
            replicas.settle()
            request.pageToken = try #require(page.response).nextPageToken
            return page.response!.items.map(\.key)
        }
        #expect(Set(try replicas.all.flatMap(page)).count == 3)
        replicas.publish([replicas.n2, replicas.n3])
        replicas.settle()
        var rest: [[UInt8]] = []
        repeat { rest += try page(at: replicas.n3) } while !request.pageToken.isEmpty
        #expect(Set(rest).count == 9)
    }

    @Test func onlyAPageThatBeginsItsShardAgainIsOutOfSequence() throws {
        let replicas = Replicas()
        for number in 1...9 as ClosedRange<UInt8> { replicas.store([number], [number]) }
        for tokenBytes in [0, 8] {
            let request = ScanRequest(pageToken: Array(repeating: 0, count: tokenBytes), maxPageBytes: 1)
            #expect(try pages(request, at: replicas.n1).allSatisfy(\.isInSequence))
        }
        let token = try replicas.n1.call(ScanRequest(maxPageBytes: 1)).nextPageToken
        replicas.publish([replicas.n2, replicas.n3])
        replicas.settleCommits()
        let rest = try pages(ScanRequest(pageToken: token), at: replicas.n2)
        #expect(rest.map(\.isInSequence) == [false])
        #expect(rest.first?.items.count == 9)
    }

    @Test func aRedisTypeSelectsValuesAndCutsThemToTheirHeaders() throws {
        let server = Server(shardCount: 1)
        let hashHeader: [UInt8] = [0xFF, 0x52, 0x44, 0x53, 1]
        let values: [[UInt8]] = [[], [7, 7, 7], Array(repeating: 7, count: 1000), hashHeader + [7, 7]]
        for value in values { _ = try server.call(SetRequest(key: Array("\(value.count)".utf8), value: value)) }
        let page = try server.call(ScanRequest(maxPageBytes: 100, redisType: "string"))
        let strings = page.items.sorted { $0.valueBytes < $1.valueBytes }
        #expect(strings.map(\.valueBytes) == [0, 3, 1000])
        #expect(strings.map(\.value) == [[], [7, 7, 7], [7, 7, 7, 7, 7]])
        #expect(page.nextPageToken.isEmpty)
        #expect(try server.call(ScanRequest(redisType: "hash")).items.map(\.value) == [hashHeader])
        #expect(server.submit(ScanRequest(redisType: "stream")).error?.code == .invalidArgument)
    }

    @Test func aValueOfAnotherTypeIsLeftOutOnlyAfterItsCommit() {
        let replicas = Replicas()
        _ = replicas.n1.submit(replicas.set([1], [2]))
        let page = replicas.n1.submit(ScanRequest(redisType: "hash"))
        #expect(page.isWaiting)
        replicas.settle()
        #expect(page.response?.items == [])
    }

    @Test func aWrongTokenIsRefused() {
        #expect(Server().submit(ScanRequest(pageToken: [1, 2, 3])).error?.code == .invalidArgument)
        #expect(Server().submit(ScanRequest(pageToken: ScanToken(shard: 5).bytes)).error?.code == .invalidArgument)
    }
}
