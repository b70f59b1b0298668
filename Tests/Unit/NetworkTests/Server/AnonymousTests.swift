import Glibc
import KVTLS
import KVWire
import Synchronization
import TestCluster
import TestTiers
import Testing

@testable import KVEventLoop

/// Connections that have shown no token, and those that come and go at a full server.
@Suite(.slow, .serialized)
struct AnonymousTests {
    private static let certificates = Result { try TestCertificates(["n1@127.0.0.1"]) }
    private static let token = request(.authenticate)

    private static func request(_ method: Method, bytes: Int = 0) -> [UInt8] {
        TestClient.frame(
            FrameHeader(type: .request, code: method.rawValue, requestID: 1),
            .init(repeating: 0, count: bytes)
        )
    }

    private func server(isSecure: Bool = false, _ configure: (inout ServerConfiguration) -> Void) throws -> TestServer {
        let certificates = try Self.certificates.get()
        let files = TLSFiles(certificate: certificates.certificate("n1"), key: certificates.key("n1"))
        let credentials = isSecure ? try TLSCredentials(files, role: .server(needsCertificate: false)) : nil
        let server = try TestServer {
            ($0.listeners[0].credentials, $0.listeners[0].acceptsPlain) = (credentials, true)
            configure(&$0)
        }
        server.counters.wantsToken.store(true, ordering: .relaxed)
        return server
    }

    private func known(at server: TestServer) throws -> TestClient {
        let client = try server.client()
        try client.send(Self.token)
        try #require(try client.receive()?.header.type == FrameType.response.rawValue)
        return client
    }

    @Test func aLargeRequestNeedsATokenBeforeIt() throws {
        let server = try server { _ in }
        let client = try server.client()
        let set = SetRequest(key: [1], value: .init(repeating: 1, count: 1 << 20)).encoded()
        let frame = TestClient.frame(FrameHeader(type: .request, code: Method.set.rawValue, requestID: 2), set)
        try client.send(Array(frame.prefix(100_000)))
        #expect(try client.receive()?.error.code == .unauthenticated)
        #expect(server.heldBytes == 0)
        try client.send(frame.dropFirst(100_000) + Self.token + frame)
        #expect(try (0..<2).map { _ in try client.receive()?.header.code } == [0, 0])
    }

    @Test func anonymousClientsGiveTheirPlacesToClientsWithAToken() throws {
        let server = try server {
            ($0.maxConnections, $0.reservedConnections, $0.prefaceTimeoutMilliseconds) = (6, 2, 60_000)
        }
        let anonymous = try (0..<4).map { _ in try server.client() }
        let client = try known(at: server)
        try eventually("anonymous clients leave") { server.server.connectionCount < 4 }
        try client.get("here", requestID: 2)
        #expect(try client.receive()?.value == Array("here".utf8))
        withExtendedLifetime(anonymous) {}
    }

    @Test func aRevokedTokenKeepsNoConnection() throws {
        let server = try server { ($0.prefaceTimeoutMilliseconds, $0.trialMilliseconds) = (2000, 100) }
        let client = try known(at: server)
        server.counters.isRevoked.store(true, ordering: .relaxed)
        try eventually("it is ended") { server.server.connectionCount == 0 }
        #expect(server.server.anonymousCount == 0)
        withExtendedLifetime(client) {}
    }

    /// The loop reads the guest's request, and accepts the one that takes its place, in one pass.
    @Test func aConnectionThatLosesItsPlaceIsAnsweredFirst() throws {
        let server = try TestServer { ($0.threadCount, $0.maxConnections, $0.reservedConnections) = (1, 2, 1) }
        let (client, guest) = (try server.client(), try server.client())
        try guest.send(Self.request(.getStatus))
        _ = try guest.receive()
        server.counters.isHeld.store(true, ordering: .relaxed)
        try client.get("hold", requestID: 1)
        try eventually("the loop stands") { server.counters.isHolding.load(ordering: .relaxed) }
        try guest.get("secret", requestID: 2)
        let newcomer = try TestClient(server.address)
        server.counters.isHeld.store(false, ordering: .relaxed)
        #expect(try guest.receive()?.value == Array("secret".utf8))
        try newcomer.send(Preface.bytes)
        #expect(try newcomer.receive()?.header.type == FrameType.hello.rawValue)
    }

    /// Each announces a hello of 128 KiB. 64 MiB hold 341 of them.
    @Test func unfinishedHandshakesMakeRoom() throws {
        let server = try server(isSecure: true) {
            ($0.threadCount, $0.memoryBudgetBytes, $0.prefaceTimeoutMilliseconds) = (1, 1 << 20, 60_000)
        }
        let anonymous = try (0..<400).map { _ in
            let client = try TestClient(server.address)
            try client.send([0x16, 3, 1, 0, 4, 1, 2, 0, 0])
            return client
        }
        #expect(try anonymous[0].receive() == nil)
        try eventually("the oldest have ended") { server.server.connectionCount == 341 }
        #expect(try Visitor(server, 1, isSecure: true).isEstablished)
        withExtendedLifetime(anonymous) {}
    }

    @Test func clientsThatAreSilentAtFirstLeaveReservedPlaces() throws {
        let server = try server { ($0.maxConnections, $0.reservedConnections, $0.trialMilliseconds) = (8, 4, 60_000) }
        let early = try (0..<4).map { _ in try server.client() }
        let late = try (0..<4).map { _ in try known(at: server) }
        try late[2].get("a", requestID: 2)
        #expect(try (0..<2).map { _ in try late[2].receive()?.header.type }.last == FrameType.goAway.rawValue)
        // An operator's token may come before its request.
        try late[3].send(Self.request(.getStatus))
        #expect(try late[3].receive()?.header.type == FrameType.response.rawValue)
        withExtendedLifetime(early) {}
    }

    @Test func anAnonymousClientTakesNoTurns() throws {
        let server = try server { _ in }
        let client = try server.client()
        try client.send(Self.request(.getStatus) + Self.token + Self.request(.getStatus))
        #expect(try (0..<3).map { _ in try client.receive()?.header.code == 0 } == [false, true, true])
        #expect(server.counters.steps.load(ordering: .relaxed) == 1)
    }

    /// Clients with and without TLS and tokens ask, stall and vanish, at a server with few places and little memory.
    @Test(arguments: 1...4 as ClosedRange<UInt64>)
    func nothingIsLeftOfClientsThatComeAndGo(seed: UInt64) throws {
        let server = try server(isSecure: true) {
            ($0.maxConnections, $0.reservedConnections, $0.memoryBudgetBytes) = (12, 4, 20 << 20)
            $0.threadCount = Int(1 + seed % 2)
        }
        var random = SeededGenerator(seed: seed)
        var visitors: [Visitor] = []
        for number in 0..<1500 {
            guard let visitor = visitors.randomElement(using: &random), number % 6 > 0 else {
                visitors.append(try Visitor(server, number, isSecure: .random(using: &random)))
                if visitors.count > 14 { visitors.remove(at: .random(in: 0..<14, using: &random)).client.reset() }
                continue
            }
            switch Int.random(in: 0..<12, using: &random) {
            case 0, 1, 2: visitor.send(Self.token)
            case 3: visitor.send(Self.request(.getStatus))
            case 4: visitor.send(TestClient.get("big8000000", requestID: 1))
            case 5: visitor.send(Array(Self.request(.set, bytes: 100_000).prefix(70_000)))
            case 6: visitor.send(Self.request(.delete, bytes: 10))
            case 7: visitor.read()
            default: visitor.send(TestClient.get(visitor.key, requestID: 1))
            }
        }
        for visitor in visitors { visitor.client.reset() }
        server.counters.answerDeletes()
        try eventually("all have left") { server.server.connectionCount == 0 }
        #expect(server.heldBytes == 0 && server.server.anonymousCount == 0)
        try server.expectItServes()
    }

    /// A client that never waits after its handshake, and checks that it gets no answer of another one.
    private final class Visitor {
        let client: TestClient
        let key: String
        private var session: TLSSession?
        private let output = CipherBuffer()

        var isEstablished: Bool { session?.isEstablished == true }

        init(_ server: TestServer, _ number: Int, isSecure: Bool) throws {
            client = try TestClient(server.address, receiveBufferBytes: 4096)
            key = "visitor \(number + 10_000)"
            if isSecure {
                let files = TLSFiles(authorities: try AnonymousTests.certificates.get().authority)
                session = TLSSession(try TLSContext(files, role: .client), expectedName: "n1")
                try session?.start(answer: output)
                flush()
                while !isEstablished && read(waits: true) {}
            }
            send(Preface.bytes)
        }

        func send(_ bytes: [UInt8]) {
            guard session != nil else { return client.offer(bytes) }
            bytes.withUnsafeBytes { try? session?.encrypt($0, to: output) }
            flush()
        }

        /// Returns whether something has arrived that made sense.
        @discardableResult
        func read(waits: Bool = false) -> Bool {
            var bytes = client.take(waits: waits)
            if bytes.isEmpty { return false }
            if session != nil {
                var plain = [UInt8](repeating: 0, count: bytes.count + TLSSession.recordBytes)
                let count = plain.withUnsafeMutableBytes { room in
                    bytes.withUnsafeBytes { try? session?.decrypt($0, into: room, answer: output) }
                }
                flush()
                guard let count else { return false }
                bytes = Array(plain[..<count])
            }
            let keys = String(decoding: bytes, as: UTF8.self).matches(of: /visitor [0-9]{5}/).map(\.output)
            #expect(keys.allSatisfy { $0 == key })
            return true
        }

        private func flush() {
            client.offer(Array(output.bytes))
            output.clear()
        }
    }
}
