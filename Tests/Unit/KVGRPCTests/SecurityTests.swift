import Glibc
import KVTLS
import KVWire
import Synchronization
import TestCluster
import Testing

@testable import KVEventLoop
@testable import KVGRPC

struct SecurityTests {
    private static let certificates = Result { try TestCertificates(["n1@127.0.0.1"]) }
    private static let get = GetRequest(key: Array("here".utf8)).encoded()

    @Test func eachCallShowsItsOwnToken() throws {
        let server = try GRPCTestServer(isGuarded: true)
        let client = try HTTP2Probe(server.address)
        for (authorization, isRight) in [
            ("Bearer right", true), ("Bearer wrong", false), ("bearer right", true), ("Basic right", false),
            ("Bearer", false), ("right", false),
        ] {
            let stream = client.send("/kv.Kv/Get", Self.get, [("authorization", authorization)])
            #expect(client.answer(to: stream).status == (isRight ? "0" : "16"), "\(authorization)")
        }
        // Neither those that this node answers nor those for others.
        for path in [
            "/kv.Kv/Get", "/kv.Kv/Set", "/kv.Kv/GetShardContents", "/kv.AdminService/GetStatus",
            "/kv.AdminService/Recover",
        ] {
            #expect(client.answer(to: client.send(path, Self.get)).status == "16", "\(path)")
        }
        #expect(client.answer(to: client.send("/grpc.health.v1.Health/Check", [])).messages == [[8, 1]])
    }

    @Test(arguments: [("once", "16"), ("right", "0")])
    func aCallThatArrivesSlowlyIsCheckedAgain(token: String, status: String) throws {
        let server = try GRPCTestServer(isGuarded: true)
        let client = try HTTP2Probe(server.address)
        let call = client.call("/kv.Kv/Get", Self.get, [("authorization", "Bearer \(token)"), ("grpc-timeout", "1H")])
        client.send(Array(call.bytes.dropLast()))
        while server.heldBytes == 0 { usleep(1000) }
        server.shared.accessRevision.add(1, ordering: .relaxed)
        // It must not pass with the token of the calls that are executed beside it.
        let others = (0..<2).map { _ in client.call("/kv.Kv/Get", Self.get, [("authorization", "Bearer right")]) }
        client.send([call.bytes.last!] + others.flatMap(\.bytes))
        #expect(client.answer(to: call.stream).status == status)
        for other in others { #expect(client.answer(to: other.stream).status == "0") }
    }

    private func secureServer(acceptsPlain: Bool = false) throws -> GRPCTestServer {
        let certificates = try Self.certificates.get()
        let files = TLSFiles(certificate: certificates.certificate("n1"), key: certificates.key("n1"))
        let credentials = try TLSCredentials(files, role: .server(needsCertificate: false))
        return try GRPCTestServer {
            $0.listeners[0].credentials = credentials
            $0.listeners[0].acceptsPlain = acceptsPlain
            $0.prefaceTimeoutMilliseconds = 500
        }
    }

    @Test func withoutTLSOnlyHealthIsTold() throws {
        let server = try secureServer()
        let client = try HTTP2Probe(server.address)
        let answer = try client.get("here")
        #expect(answer.status == "3" && answer.headers["grpc-message"]?.contains("requires TLS") == true)
        #expect(client.answer(to: client.send("/grpc.health.v1.Health/Check", [])).messages == [[8, 1]])
    }

    @Test func aClientWithoutTLSMakesRoomAtAFullPort() throws {
        let certificates = try Self.certificates.get()
        let files = TLSFiles(certificate: certificates.certificate("n1"), key: certificates.key("n1"))
        let credentials = try TLSCredentials(files, role: .server(needsCertificate: false))
        let server = try GRPCTestServer {
            ($0.listeners[0].credentials, $0.maxConnections, $0.threadCount) = (credentials, 1, 1)
        }
        let client = try HTTP2Probe(server.address)
        #expect(client.answer(to: client.send("/grpc.health.v1.Health/Check", [])).messages == [[8, 1]])
        while client.receive() != nil {}
        #expect(client.isAtEnd)
    }

    @Test func aPortCanTakeBoth() throws {
        let server = try secureServer(acceptsPlain: true)
        #expect(try server.get("here").value == "here")
    }

    @Test(arguments: [
        [], [22], [22, 3, 1, 0xff, 0xff], Array("GET / HTTP/1.1\r\n\r\n".utf8), [UInt8](repeating: 0, count: 9999),
    ])
    func handshakesThatLeadNowhereEnd(bytes: [UInt8]) throws {
        let server = try secureServer()
        let client = try HTTP2Probe(server.address, settings: nil)
        client.send(bytes)
        while client.receive() != nil {}
        #expect(client.isAtEnd)
        #expect(try server.get("here").status == "3")
    }

    private func status(_ client: HTTP2Probe, _ token: String) -> String? {
        client.answer(to: client.send("/kv.Kv/Get", Self.get, [("authorization", "Bearer \(token)")])).status
    }

    @Test func aClientWithARevokedTokenMakesRoom() throws {
        let server = try GRPCTestServer(isGuarded: true) { ($0.maxConnections, $0.trialMilliseconds) = (1, 500) }
        let revoked = try HTTP2Probe(server.address)
        #expect(status(revoked, "once") == "0")
        server.shared.accessRevision.add(1, ordering: .relaxed)
        while revoked.receive() != nil {}
        #expect(revoked.isAtEnd && eventually { server.server.connectionCount == 0 })
        #expect(status(try HTTP2Probe(server.address), "right") == "0")
    }

    @Test func clientsWithoutATokenMakeRoom() throws {
        let server = try GRPCTestServer(isGuarded: true) { ($0.maxConnections, $0.reservedConnections) = (8, 6) }
        let (first, anonymous) = (try HTTP2Probe(server.address), try HTTP2Probe(server.address))
        #expect(status(first, "right") == "0" && status(anonymous, "wrong") == "16")
        let second = try HTTP2Probe(server.address)
        #expect(status(second, "right") == "0" && status(first, "right") == "0")
        // The reserved places are not for clients.
        #expect(status(try HTTP2Probe(server.address), "right") == nil)
        while anonymous.receive() != nil {}
        #expect(anonymous.isAtEnd && status(second, "right") == "0")
    }

    @Test func clientsWithoutATokenStayAsFarAsTheMemoryGoes() throws {
        let server = try GRPCTestServer(isGuarded: true) {
            ($0.memoryBudgetBytes, $0.prefaceTimeoutMilliseconds, $0.threadCount) = (300 << 10, 500, 1)
        }
        let clients = try (0..<5).map { _ in try HTTP2Probe(server.address) }
        #expect(eventually { server.server.connectionCount == 2 && server.heldBytes > 0 })
        #expect(clients.count { status($0, "right") == "0" } == 2)
    }
}
