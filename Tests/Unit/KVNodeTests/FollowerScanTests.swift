import KVCore
import KVReplica
import KVWire
import Testing

@testable import KVNode

/// Of three shards, n2 is the primary of the first and a follower of the others. Each shard has one key at first.
@Suite struct FollowerScanTests {
    private let replicas = Replicas(shardCount: 3)
    private let keys: [[UInt8]]

    init() {
        let replicas = replicas
        keys = (1...3).map { replicas.n1.key(shard: $0) }
        for key in keys { replicas.store(key, [1]) }
        replicas.publish([replicas.n2, replicas.n1, replicas.n3], shards: 1...1)
        replicas.publish(replicas.all, shards: 2...3, isNew: false)
        replicas.settleCommits()
    }

    /// Sends every request to n2.
    private func pages(_ request: ScanRequest = ScanRequest()) throws -> [ScanResponse] {
        var request = request
        var pages: [ScanResponse] = []
        repeat {
            let pending = replicas.n2.submit(request)
            replicas.settleCommits()
            let page = try #require(pending.response)
            pages.append(page)
            request.pageToken = page.nextPageToken
        } while !request.pageToken.isEmpty
        return pages
    }

    private func expectEndAfterFirstShard(_ request: ScanRequest = ScanRequest()) throws {
        let page = try replicas.n2.call(request)
        #expect(page.items.map(\.key) == [keys[0]])
        #expect(page.nextPageToken == ScanToken(shard: 2).bytes)
    }

    @Test func aPageContinuesThroughTheShardsOfAFollower() throws {
        let page = try replicas.n2.call(ScanRequest())
        #expect(page.items.map(\.key) == keys)
        #expect(page.nextPageToken.isEmpty)
    }

    @Test func aFollowerWithoutALeaseAddsNothing() throws {
        replicas.n2.setLease(false, of: 2)
        try expectEndAfterFirstShard()
    }

    @Test func onlyPrimariesListTombstones() throws { try expectEndAfterFirstShard(ScanRequest(withDeleted: true)) }

    @Test func aFollowerLeavesAnOverdueValueToThePrimary() throws {
        let brief = replicas.n1.key(shard: 2, "brief")
        replicas.store(brief, [1], ttl: 5000)
        replicas.n2.now += 10_000
        try expectEndAfterFirstShard()
        #expect(try pages().flatMap(\.items).contains { $0.key == brief })
    }

    @Test(arguments: [0, 8]) func aShardThatDoesNotFitComesOnceFromItsPrimary(tokenBytes: Int) throws {
        let more = (0..<20).map { replicas.n1.key(shard: 2, "more \($0)") }
        for key in more { replicas.store(key, [1]) }
        try expectEndAfterFirstShard(ScanRequest(maxPageBytes: 50))
        let pages = try pages(ScanRequest(pageToken: Array(repeating: 0, count: tokenBytes), maxPageBytes: 50))
        let found = pages.flatMap(\.items).map(\.key)
        #expect(found.count == 23)
        #expect(Set(found) == Set(keys + more))
        #expect(pages.allSatisfy { $0.isInSequence })
    }

    @Test func aFollowersRecordWaitsForItsCommit() throws {
        _ = replicas.n1.submit(replicas.set(keys[1], [2]))
        replicas.settle([replicas.n1, replicas.n2])
        let page = replicas.n2.submit(ScanRequest())
        replicas.settle([replicas.n1, replicas.n2])
        #expect(page.isWaiting)
        replicas.settleCommits()
        #expect(page.response?.items.map(\.value) == [[1], [2]])
        #expect(page.response?.nextShard == 3)
    }
}
