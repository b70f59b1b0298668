import KVCore
import KVWire
import Testing

@testable import KVService

/// What other servers ask.
@Suite struct PeerTests {
    /// A connection that is owed many answers is not read any more.
    @Test func aStoreIsAnsweredAtOnce() throws {
        let server = Server()
        server.handler.peers.insert(1)
        let record = Record(
            key: server.key(),
            value: [1],
            version: Version(time: 9, writer: 2),
            ttlMilliseconds: 0,
            expiresAt: 0,
            kind: .live,
            isCommitted: false
        )
        let request = StoreRequest(entries: [StoreRequest.Entry(shard: 1, view: 1, record: record)])
        for _ in 0..<3 { _ = try server.call(request) }
        #expect(server.owedCount == 0)
    }
}
