import Foundation
import NIOCore
import NIOHTTP1
import TestCluster
import Testing

@testable import KVRegistryBackends

struct HTTPConnectionTests {
    private struct UnknownCA: Error {}

    /// A TLS handshake begins without a request, so on a busy machine it can fail before the first one is sent.
    @Test func anErrorBeforeTheRequestIsReported() async throws {
        let server = try boundSocket()
        listen(server.socket, 1)
        defer { close(server.socket) }
        let endpoint = try EtcdAddress("etcd://127.0.0.1:\(server.port)").endpoints[0]
        let connection = try await HTTPConnection(to: endpoint, tls: nil)
        connection.channel.pipeline.fireErrorCaught(UnknownCA())
        try await connection.channel.closeFuture.get()
        let head = HTTPRequestHead(version: .http1_1, method: .POST, uri: "/")
        await #expect(throws: UnknownCA.self) { for try await _ in connection.send(head, body: "") {} }
        await #expect(throws: UnknownCA.self) { try await connection.established.futureResult.get() }
    }
}
