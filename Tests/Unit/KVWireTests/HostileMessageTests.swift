import CClusterProto
import CKeyValueProto
import KVCore
import KVMetadata
import KVServerProtocol
import Testing

@testable import KVWire

/// A small payload may not make the decoder take much memory.
struct HostileMessageTests {
    private func isFull(_ payload: [UInt8]) -> Bool {
        let decoder = RequestDecoder(arenaBytes: 4096)
        decoder.reset(firstPayloadBytes: payload.count)
        return payload.withUnsafeBytes { payload in
            decoder.get(payload) == nil && decoder.isFull
        }
    }

    @Test func floodOfUnknownFieldsEndsInTheArena() {
        let flood = [UInt8]((0..<100_000).flatMap { _ in [0x78, 0] as [UInt8] })
        #expect(isFull(flood))
    }

    @Test func aRequestOffTheHotPathMayNotHaveAsManyFieldsAsAResponse() throws {
        let flood = [UInt8]((0..<200_000).flatMap { _ in [0x78, 0] as [UInt8] })
        #expect(throws: RPCError.self) { try WatchRequest(decoding: flood) }
        _ = try WatchResponse(decoding: flood)
    }

    @Test func fewUnknownFieldsFit() throws {
        let key = GetRequest(key: Array("apple".utf8)).encoded()
        let some = [UInt8]((0..<300).flatMap { _ in [0x7A, 3, 1, 2, 3] as [UInt8] })
        #expect(try GetRequest(decoding: some + key + some.prefix(5)).key == Array("apple".utf8))
    }

    @Test func repeatedKeyLastOneCounts() throws {
        let first = GetRequest(key: [1, 2, 3]).encoded()
        let second = GetRequest(key: [4]).encoded()
        #expect(try GetRequest(decoding: first + second).key == [4])
    }

    @Test func nestedEmptyMessagesAreRefusedBeforeTheyTakeMuch() {
        // Two bytes each, and more than a hundred in memory.
        let flood = Array(String(repeating: "\u{0A}\0", count: 2_000_000).utf8)
        #expect(throws: RPCError.self) { try GetShardContentsResponse(decoding: flood) }
    }

    @Test func manySmallRecordsStillDecode() throws {
        let record = ShardValue(key: Array("key".utf8), value: [], version: Version(view: 2, count: 1))
        let page = GetShardContentsResponse(values: Array(repeating: record, count: 30_000))
        #expect(try GetShardContentsResponse(decoding: page.encoded()) == page)
    }

    @Test func aRequestThatFindsTheArenaFullFitsInTheNextBatch() {
        let decoder = RequestDecoder()
        for size in [200_000, 20 << 20, 200_000] {
            SetRequest(key: [1], value: .init(repeating: 7, count: size)).encoded().withUnsafeBytes { payload in
                decoder.reset(firstPayloadBytes: payload.count)
                #expect(!decoder.isFull && decoder.set(payload)?.pointee.value.view.count == size)
                // After the large request this shows that its memory went back.
                let fitting = (0..<10).count { _ in decoder.set(payload) != nil }
                #expect(fitting < 10 && decoder.isFull)
            }
        }
    }

    @Test func anAppendWithTheViewsOfThousandsOfShardsFits() {
        let view = HeartbeatResponse.ViewEntry(key: "shard/1000", value: .init(repeating: 32, count: 80), revision: 1)
        let decoder = RequestDecoder()
        AppendEntriesRequest(batches: [1], now: 1, views: .init(repeating: view, count: 10_000)).encoded()
            .withUnsafeBytes {
                decoder.reset(firstPayloadBytes: $0.count)
                let views = kv__store_request__unpack(decoder.allocator, $0.count, $0.start).map {
                    AppendEntriesRequest($0.pointee).views
                }
                #expect(views?.count == 10_000 && views?.last == view)
            }
    }
}
