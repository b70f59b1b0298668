import COpenSSL
import Foundation
import KVEventLoop
@testable import KVTLS
import TestCluster
import Testing

@Suite(.serialized)
struct TLSSessionTests {
    static let certificates = Result { try TestCertificates(["n1@127.0.0.1", "web"]) }
    private let ours: TestCertificates

    init() throws { ours = try Self.certificates.get() }

    private func server(
        _ name: String = "n1",
        of certificates: TestCertificates? = nil,
        needsCertificate: Bool = true
    ) throws -> TLSContext {
        let certificates = certificates ?? ours
        let files = TLSFiles(
            certificate: certificates.certificate(name),
            key: certificates.key(name),
            authorities: ours.authority
        )
        return try TLSContext(files, role: .server(needsCertificate: needsCertificate))
    }

    private func client(_ name: String? = "web", of certificates: TestCertificates? = nil) throws -> TLSContext {
        let certificates = certificates ?? ours
        let files = TLSFiles(
            certificate: name.map(certificates.certificate),
            key: name.map(certificates.key),
            authorities: ours.authority
        )
        return try TLSContext(files, role: .client)
    }

    /// Both sides are set to the one group, so that the system's configuration does not decide.
    @Test(arguments: ["P-256", "ffdhe8192"]) func costlyKeyExchangesAreRefused(group: String) throws {
        let (client, server) = (try client(), try server())
        for context in [client, server] {
            try #require(
                group.withCString { SSL_CTX_ctrl(context.pointer, SSL_CTRL_SET_GROUPS_LIST, 0, .init(mutating: $0)) }
                    == 1
            )
        }
        // This client would agree to anything.
        SSL_CTX_set_security_callback(client.pointer) { _, _, _, _, _, _, _ in 1 }
        let pair = TLSPair(client: client, server: server)
        #expect((pair.shakeHands().server == nil) == (group == "P-256"))
    }

    /// The second list of CAs is too long; so are the protocols of the third hello.
    @Test(arguments: [(20, 0, true), (200, 0, false), (0, 5000, false)])
    func aHelloIsBounded(authorities: Int, protocols: Int, isTaken: Bool) throws {
        let client = try client()
        let names = SSL_load_client_CA_file(ours.authority)
        let name = OpaquePointer(OPENSSL_sk_value(names, 0))
        for _ in 0..<authorities { OPENSSL_sk_push(names, UnsafeRawPointer(X509_NAME_dup(name))) }
        SSL_CTX_set0_CA_list(client.pointer, names)
        SSL_CTX_set_alpn_protos(client.pointer, [UInt8](repeating: 1, count: 2 * protocols), UInt32(2 * protocols))
        let outcome = TLSPair(client: client, server: try server()).shakeHands()
        #expect(isTaken ? outcome.server == nil : outcome.server?.hasPrefix("its hello is too large") == true)
    }

    /// The client sends its CA's certificate so many times, beside its own.
    @Test(arguments: [1, 100]) func aClientsCertificatesAreBounded(copies: Int) throws {
        let long = try TestCertificates(["web"])
        let own = try String(contentsOfFile: ours.certificate("web"), encoding: .utf8)
        let authority = try String(contentsOfFile: ours.authority, encoding: .utf8)
        let chain = own + String(repeating: authority, count: copies)
        try chain.write(toFile: long.certificate("web"), atomically: true, encoding: .utf8)
        let files = TLSFiles(certificate: long.certificate("web"), key: ours.key("web"), authorities: ours.authority)
        let outcome = TLSPair(client: try TLSContext(files, role: .client), server: try server()).shakeHands()
        #expect(
            outcome.server == (copies == 1 ? nil : "its certificates are too large (limit 16384 bytes): send fewer")
        )
    }

    @Test func theCommandSignsOnlyWithTheKeyOfItsCA() throws {
        let mixed = try TestCertificates(["web"])
        try Data(contentsOf: URL(filePath: ours.authority)).write(to: URL(filePath: mixed.authority))
        let certificate = try Data(contentsOf: URL(filePath: mixed.certificate("web")))
        #expect(throws: (any Error).self) { try mixed.make(["web"]) }
        #expect(try Data(contentsOf: URL(filePath: mixed.certificate("web"))) == certificate)
    }

    @Test func theCommandKeepsACAWhoseKeyIsElsewhere() throws {
        let files = try TestCertificates(["web"])
        let authority = try Data(contentsOf: URL(filePath: files.authority))
        try FileManager.default.removeItem(atPath: files.key("ca"))
        #expect(throws: (any Error).self) { try files.make(["web"]) }
        #expect(try Data(contentsOf: URL(filePath: files.authority)) == authority)
    }

    @Test func aSessionOfTLS12CanBeResumedButNotRenegotiated() throws {
        let client = try client()
        SSL_CTX_ctrl(client.pointer, SSL_CTRL_SET_MAX_PROTO_VERSION, Int(TLS1_2_VERSION), nil)
        SSL_CTX_clear_options(client.pointer, SSL_CTX_get_options(client.pointer))
        let pair = TLSPair(client: client, server: try server())
        #expect(pair.shakeHands() == TLSPair.Outcome())
        #expect(SSL_SESSION_is_resumable(SSL_get_session(pair.client.session)) == 1)
        let error = #expect(throws: TLSError.self) { try pair.renegotiate() }
        #expect(error?.description.hasPrefix("the peer started a second handshake") == true)
    }

    @Test func keysMayChangeButNotAllTheTime() throws {
        let pair = try TLSPair(client: client(), server: server())
        #expect(pair.shakeHands() == TLSPair.Outcome())
        for _ in 0..<20 { #expect(try pair.sendWithKeyUpdates(count: 3) == [7, 7, 7]) }
        #expect(throws: TLSError("the peer sent too many records without data")) {
            try pair.sendWithKeyUpdates(count: 100)
        }
    }

    /// Callers size their reads by `heldBytes`.
    @Test func aHandshakeInTinyRecordsHoldsOneRecordAtMost() throws {
        var session = TLSSession(try server())
        let room = UnsafeMutableRawBufferPointer.allocate(byteCount: 1 << 16, alignment: 1)
        defer { room.deallocate() }
        let records = Array(repeatElement([0x16, 3, 1, 0, 1, 65] as [UInt8], count: 1000).joined())
        for bytes in [[0x16, 3, 1, 0, 4, 1, 2, 0, 0]] + repeatElement(records, count: 8) {
            #expect(try bytes.withUnsafeBytes { try session.decrypt($0, into: room, answer: CipherBuffer()) } == 0)
            let held = session.heldBytes
            #expect(held <= TLSSession.recordBytes)
        }
    }

    @Test func aNodeNeedsACertificateForBothRoles() throws {
        let certificates = try TestCertificates(["n1@127.0.0.1"])
        let (certificate, key) = (certificates.certificate("n1"), certificates.key("n1"))
        let files = TLSFiles(certificate: certificate, key: key, authorities: certificates.authority)
        #expect(try TLSCredentials(files, role: .client, node: "n1").refusal == nil)
        try certificates.makeForServersOnly("n1")
        #expect(
            try TLSCredentials(files, role: .client, node: "n1").refusal?.description.contains("clientAuth") == true
        )
    }

    @Test func aClientsCertificateIsInUseUntilAnHourAfterItsLastConnection() throws {
        let pair = try TLSPair(client: client(), server: server())
        _ = pair.shakeHands()
        let presented = pair.server.clientCertificate
        let clients = ClientCertificates()
        func names(at seconds: Int, before limit: Int = .max) -> [String] {
            clients.inUse(nowSeconds: seconds, expiringBefore: limit).flatMap(\.names)
        }
        let use = presented.flatMap(clients.note)
        withExtendedLifetime(use) {
            #expect(names(at: 0, before: 0).isEmpty)
            #expect(names(at: 100_000) == ["web"])
        }
        _ = consume use
        #expect(names(at: 103_599) == ["web"])
        #expect(names(at: 103_600).isEmpty)
    }

    @Test(arguments: [1, 100, Int.max])
    func bytesArriveWhole(step: Int) throws {
        let pair = try TLSPair(client: client(), server: server())
        #expect(pair.shakeHands(step: step) == TLSPair.Outcome())
        #expect(pair.server.isEstablished && pair.client.isEstablished)
        #expect(pair.server.peerNames == ["web"])
        #expect(pair.client.peerNames == ["n1"])
        for count in [1, 100, 16384, 16385, 100_000] {
            let bytes = (0..<count).map { UInt8(truncatingIfNeeded: $0) }
            #expect(try pair.send(bytes, step: step) == bytes)
        }
    }

    @Test(arguments: ["n1", "127.0.0.1"])
    func aServerIsKnownByNameAndAddress(name: String) throws {
        let pair = try TLSPair(client: client(), server: server(), expectedName: name)
        #expect(pair.shakeHands() == TLSPair.Outcome())
    }

    @Test(arguments: ["n2", "127.0.0.2"])
    func anotherServersCertificateIsRefused(name: String) throws {
        let outcome = try TLSPair(client: client(), server: server(), expectedName: name).shakeHands()
        #expect(outcome.client == "its certificate is not for \(name)")
        #expect(outcome.server == "the peer rejected the local certificate")
    }

    @Test func aCertificateOfAClientIsNoServers() throws {
        let outcome = try TLSPair(client: client(), server: server("web"), expectedName: "web").shakeHands()
        #expect(outcome.client?.hasPrefix("its certificate has the wrong extended key usage") == true)
        #expect(outcome.server?.hasPrefix("the peer rejected the local certificate") == true)
    }

    @Test func expiredCertificatesAreRefused() throws {
        try ours.make(["old@127.0.0.1"], days: -1)
        let atClient = try TLSPair(client: client(), server: server("old"), expectedName: "old").shakeHands()
        #expect(atClient.client == "its certificate has expired")
        #expect(atClient.server == "the peer rejected the local certificate: expired")
        let atServer = try TLSPair(client: client("old"), server: server()).shakeHands()
        #expect(atServer.server == "its certificate has expired")
        #expect(atServer.client == "the peer rejected the local certificate: expired")
    }

    @Test func foreignCertificatesAreRefused() throws {
        let foreign = try TestCertificates(["n1@127.0.0.1", "web"])
        let atClient = try TLSPair(client: client(), server: server(of: foreign)).shakeHands()
        #expect(atClient.client == "its certificate is from an unknown CA")
        #expect(atClient.server == "the peer rejected the local certificate: unknown CA")
        let atServer = try TLSPair(client: client(of: foreign), server: server()).shakeHands()
        #expect(atServer.server == "its certificate is from an unknown CA")
        #expect(atServer.client == "the peer rejected the local certificate: unknown CA")
    }

    @Test func aCertificateIsDemandedWhereItHasTo() throws {
        let outcome = try TLSPair(client: client(nil), server: server()).shakeHands()
        #expect(
            outcome
                == TLSPair.Outcome(
                    client: "the peer requires a client certificate",
                    server: "the peer presented no certificate"
                )
        )
        let pair = try TLSPair(client: client(nil), server: server(needsCertificate: false))
        #expect(pair.shakeHands() == TLSPair.Outcome())
        #expect(pair.server.peerNames.isEmpty)
    }

    @Test func whatIsNoTLSIsTold() throws {
        var session = TLSSession(try server())
        let preface = Array("ShardKV".utf8) + [1]
        #expect(throws: TLSError("the peer does not use TLS")) {
            let room = UnsafeMutableRawBufferPointer.allocate(byteCount: 100, alignment: 1)
            defer { room.deallocate() }
            try preface.withUnsafeBytes { _ = try session.decrypt($0, into: room, answer: CipherBuffer()) }
        }
    }

    @Test func filesThatDoNotFitAreNamed() throws {
        func error(_ files: TLSFiles) -> String {
            do throws(TLSError) { _ = try TLSContext(files, role: .server(needsCertificate: false)) } catch {
                return error.description
            }
            return "none"
        }
        let missing = ours.certificate("missing")
        #expect(error(TLSFiles(certificate: missing)).contains("\(missing) cannot be used: No such file"))
        let certificate = ours.certificate("n1")
        #expect(error(TLSFiles(certificate: certificate)).contains("\(certificate) has no usable private key"))
        #expect(error(TLSFiles(certificate: certificate, key: ours.key("web"))).contains("key values mismatch"))
        let files = TLSFiles(certificate: certificate, key: ours.key("n1"), authorities: ours.key("n1"))
        #expect(error(files).contains("the CA file"))
    }

    @Test(arguments: [true, false]) func aGoodCertificateIsNotReplacedByABadOne(hasCA: Bool) throws {
        let (certificates, foreign) = (
            try TestCertificates(["n1@127.0.0.1", "n2@127.0.0.1"]), try TestCertificates(["n1@127.0.0.1"])
        )
        let (certificate, key) = (certificates.certificate("n1"), certificates.key("n1"))
        let files = TLSFiles(certificate: certificate, key: key, authorities: hasCA ? certificates.authority : nil)
        let credentials = try TLSCredentials(files, role: .server(needsCertificate: false), node: "n1")
        func refusal(of source: TestCertificates? = nil, _ name: String = "n1") throws -> String {
            for (from, to) in source.map({ [($0.certificate(name), certificate), ($0.key(name), key)] }) ?? [] {
                try String(contentsOfFile: from, encoding: .utf8).write(toFile: to, atomically: true, encoding: .utf8)
            }
            _ = credentials.refresh(host: "127.0.0.1")
            guard case .refused(let error) = credentials.refresh(host: "127.0.0.1") else { return "" }
            return error.description
        }
        #expect(try refusal(of: certificates, "n2").contains("is not for n1"))
        #expect(try refusal(of: foreign).contains("unknown CA") == hasCA)
        try certificates.make(["n1@127.0.0.1"], days: -1)
        #expect(try refusal().contains("has expired"))
        for name in ["n1@10.0.0.1", "n1"] {
            try certificates.make([name])
            #expect(try refusal().contains("it is not for 127.0.0.1"))
        }
        try certificates.make(["n1@kv.example,127.0.0.1"])
        #expect(credentials.refresh(host: "127.0.0.1") == .loaded)
        try certificates.make(["n1@127.0.0.1"])
        #expect(credentials.refresh(host: "kv.example") == .none)
    }

    @Test func changedFilesAreLoadedOnceTheyFit() throws {
        let certificates = try TestCertificates(["n1@127.0.0.1"])
        let files = TLSFiles(certificate: certificates.certificate("n1"), key: certificates.key("n1"))
        let credentials = try TLSCredentials(files, role: .server(needsCertificate: false))
        let expiry = try #require(credentials.context.certificates.first?.expiresAtSeconds)
        #expect(credentials.refresh() == .none)

        try certificates.make(["n1@127.0.0.1"], days: 60)
        #expect(credentials.refresh() == .loaded)
        #expect(credentials.refresh() == .none)
        #expect(try #require(credentials.context.certificates.first?.expiresAtSeconds) > expiry + 29 * 86400)

        // The key is another one's, for as long as two looks: only then it is a fault.
        try "nothing".write(toFile: certificates.key("n1"), atomically: true, encoding: .utf8)
        #expect(credentials.refresh() == .none)
        guard case .refused = credentials.refresh() else { return #expect(Bool(false), "the fault was not told") }
        #expect(credentials.refresh() == .none)
        #expect(try #require(credentials.context.certificates.first?.expiresAtSeconds) > expiry + 29 * 86400)
        try FileManager.default.removeItem(atPath: certificates.key("n1"))
        try certificates.make(["n1@127.0.0.1"])
        #expect(credentials.refresh() == .loaded)
    }
}
