import Glibc
import KVSecurity
import KVServer
import KVWire
import Synchronization
import TestCertificates
import Testing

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
        for path in ["/kv.Kv/Get", "/kv.Kv/Set", "/kv.Kv/GetShardContents", "/kv.Kv/GetStatus", "/kv.Kv/Recover"] {
            #expect(client.answer(to: client.send(path, Self.get)).status == "16", "\(path)")
        }
        #expect(client.answer(to: client.send("/grpc.health.v1.Health/Check", [])).messages == [[8, 1]])
    }

    @Test(arguments: [("once", "16"), ("right", "0")])
    func aCallThatArrivesSlowlyIsJudgedAgain(token: String, status: String) throws {
        let server = try GRPCTestServer(isGuarded: true)
        let client = try HTTP2Probe(server.address)
        let call = client.call("/kv.Kv/Get", Self.get, [("authorization", "Bearer \(token)"), ("grpc-timeout", "1H")])
        client.send(Array(call.bytes.dropLast()))
        while server.heldBytes == 0 { usleep(1000) }
        usleep(150_000)
        client.send([call.bytes.last!])
        #expect(client.answer(to: call.stream).status == status)
    }

    private func secureServer(acceptsPlain: Bool = false) throws -> GRPCTestServer {
        let certificates = try Self.certificates.get()
        let files = TLSFiles(certificate: certificates.certificate("n1"), key: certificates.key("n1"))
        let credentials = try TLSCredentials(files, role: .server(needsCertificate: false))
        return try GRPCTestServer {
            $0.listener.credentials = credentials
            $0.listener.acceptsPlain = acceptsPlain
            $0.patienceMilliseconds = 100
        }
    }

    @Test func withoutTLSOnlyHealthIsTold() throws {
        let server = try secureServer()
        let client = try HTTP2Probe(server.address)
        let answer = try client.get("here")
        #expect(answer.status == "3" && answer.headers["grpc-message"]?.contains("speaks TLS") == true)
        #expect(client.answer(to: client.send("/grpc.health.v1.Health/Check", [])).messages == [[8, 1]])
    }

    @Test func aClientWithoutTLSMakesRoomAtAFullPort() throws {
        let certificates = try Self.certificates.get()
        let files = TLSFiles(certificate: certificates.certificate("n1"), key: certificates.key("n1"))
        let credentials = try TLSCredentials(files, role: .server(needsCertificate: false))
        let server = try GRPCTestServer {
            ($0.listener.credentials, $0.maxConnections, $0.threadCount) = (credentials, 1, 1)
        }
        let clients = try (0..<2).map { _ in
            let client = try HTTP2Probe(server.address)
            #expect(client.answer(to: client.send("/grpc.health.v1.Health/Check", [])).messages == [[8, 1]])
            return client
        }
        while clients[0].receive() != nil {}
        #expect(clients[0].isAtEnd)
    }

    /// Nothing is booked for a client after its TLS has failed, so its calls must not go on.
    @Test func aDismissedClientKeepsNoCalls() {
        let http2 = HTTP2Connection(number: 2, limits: .init(maxPayloadBytes: 1000))
        let workspace = TLSWorkspace(budgetBytes: 0, loopCount: 1)
        let client = Client(socket: -1, http2: http2, tls: nil, workspace: workspace, acceptedAt: 0)
        let fields = HTTP2Probe.block(HTTP2Probe.callFields("/kv.Kv/Get"))
        let frames = [
            HTTP2Probe.Frame(type: HTTP2Probe.FrameType.settings),
            HTTP2Probe.Frame(
                type: HTTP2Probe.FrameType.headers,
                flags: HTTP2Probe.endHeaders,
                stream: 1,
                payload: fields
            ),
        ]
        let bytes = Array("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".utf8) + frames.flatMap(\.bytes)
        #expect(bytes.withUnsafeBytes(http2.receive) && http2.calls.count == 1)
        client.dismiss(saying: UnsafeRawBufferPointer(start: nil, count: 0))
        #expect(http2.calls.isEmpty)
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

    @Test func aClientWithARevokedTokenMakesRoom() throws {
        let server = try GRPCTestServer(isGuarded: true) {
            ($0.maxConnections, $0.threadCount, $0.patienceMilliseconds) = (1, 4, 500)
        }
        func client(_ token: String) throws -> HTTP2Probe {
            let client = try HTTP2Probe(server.address)
            let stream = client.send("/kv.Kv/Get", Self.get, [("authorization", "Bearer \(token)")])
            #expect(client.answer(to: stream).status == "0")
            return client
        }
        let revoked = try client("once")
        revoked.ping()
        for _ in 0..<30_000 where server.server.gauges.anonymousCount.load(ordering: .relaxed) == 0 { usleep(1000) }
        let honest = try client("right")
        while revoked.receive() != nil {}
        #expect(revoked.isAtEnd)
        withExtendedLifetime(honest) {}
    }

    /// At the limit of all clients, and at that of the anonymous ones.
    @Test(arguments: [(2, 512), (100, 1)]) func clientsWithoutATokenMakeRoom(all: Int, least: Int) throws {
        let server = try GRPCTestServer(isGuarded: true) {
            ($0.maxConnections, $0.leastAnonymous, $0.budgetBytes, $0.threadCount) = (all, least, 100_000, 1)
        }
        func status(_ client: HTTP2Probe, _ token: String) -> String? {
            client.answer(to: client.send("/kv.Kv/Get", Self.get, [("authorization", "Bearer \(token)")])).status
        }
        let first = try HTTP2Probe(server.address)
        #expect(status(first, "right") == "0")
        let anonymous = try HTTP2Probe(server.address)
        #expect(status(anonymous, "wrong") == "16")
        #expect(status(try HTTP2Probe(server.address), "right") == "0" && status(first, "right") == "0")
        #expect(status(anonymous, "wrong") == nil)
    }
}
