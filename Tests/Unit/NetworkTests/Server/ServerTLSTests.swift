import KVCore
import KVShardMap
import KVTLS
import KVWire
import Logging
import NIOPosix
import Synchronization
import TestCluster
import Testing

@testable import KVConnections
@testable import KVEventLoop

@Suite(.serialized)
struct ServerTLSTests {
    private static let certificates = Result { try TestCertificates(["n1@127.0.0.1", "web"]) }
    private let ours: TestCertificates

    init() throws { ours = try Self.certificates.get() }

    private func server(
        needsCertificate: Bool = false,
        _ configure: (inout ServerConfiguration) -> Void = { _ in }
    ) throws -> (TestServer, TLSCredentials) {
        let files = TLSFiles(
            certificate: ours.certificate("n1"),
            key: ours.key("n1"),
            authorities: ours.authority
        )
        let credentials = try TLSCredentials(files, role: .server(needsCertificate: needsCertificate))
        let server = try TestServer { configuration in
            configuration.listeners[0].credentials = credentials
            configure(&configuration)
        }
        return (server, credentials)
    }

    private func client(
        _ server: TestServer,
        certificate: String? = nil,
        of certificates: TestCertificates? = nil,
        authority: String? = nil,
        serverName: TLSOptions.ServerName = .address
    ) throws -> NodeConnections {
        let certificates = certificates ?? ours
        let files = TLSFiles(
            certificate: certificate.map(certificates.certificate),
            key: certificate.map(certificates.key),
            authorities: authority ?? ours.authority
        )
        var options = ConnectionOptions()
        options.tls = TLSOptions(credentials: try TLSCredentials(files, role: .client), serverName: serverName)
        return Self.client(server, options)
    }

    private static func client(_ server: TestServer, _ options: ConnectionOptions) -> NodeConnections {
        NodeConnections(
            endpoints: ["n1": NodeAddress(host: "127.0.0.1", port: Int(server.address.port))],
            eventLoopGroup: MultiThreadedEventLoopGroup.singleton,
            options: options
        )
    }

    private func get(_ client: NodeConnections, _ key: String) async throws(RPCError) -> [UInt8] {
        try await client.send(GetRequest(key: Array(key.utf8)), to: "n1", timeoutMilliseconds: 200_000).value
    }

    /// The message of the error with which a call ends.
    private func failure(_ client: NodeConnections) async -> String {
        do throws(RPCError) { _ = try await get(client, "k") } catch {
            await client.close()
            return error.message
        }
        return "none"
    }

    @Test func requestsOfAllSizesAreAnswered() async throws {
        let (server, _) = try server()
        for name in [.address, .node, .fixed("n1")] as [TLSOptions.ServerName] {
            let client = try client(server, serverName: name)
            #expect(try await get(client, "color") == Array("color".utf8))
            await client.close()
        }
        let client = try client(server, certificate: "web")
        for count in [0, 1, 16_384, 65_536, 300_000, 5_000_000] {
            let value = [UInt8](repeating: 7, count: count)
            let set = SetRequest(key: [1], value: value)
            _ = try await client.send(set, to: "n1", timeoutMilliseconds: 200_000)
            #expect(try await get(client, "big\(count)").count == count)
        }
        await client.close()
    }

    @Test(arguments: [("127.0.0.1", true), ("localhost", false)])
    func aGatewaysCertificateIsForItsHost(host: String, isAccepted: Bool) async throws {
        let (server, _) = try server()
        defer { withExtendedLifetime(server) {} }
        var options = ConnectionOptions()
        let trust = try TLSCredentials(TLSFiles(authorities: ours.authority), role: .client)
        options.tls = TLSOptions(credentials: trust)
        options.connectTimeoutMilliseconds = 60_000
        let endpoint = NodeAddress(host: host, port: Int(server.address.port))
        options.gateways = Gateways(addresses: ["\(endpoint)": endpoint], isForced: true)
        let client = Self.client(server, options)
        do throws(RPCError) {
            _ = try await client.send(SetRequest(key: [1], value: [1]), to: "n1", timeoutMilliseconds: 60_000)
            #expect(isAccepted)
        } catch {
            #expect(!isAccepted && error.message.contains("its certificate is not for localhost: behind a forwarded"))
        }
        await client.close()
    }

    @Test func manyRequestsAtOnceAreAnswered() async throws {
        let (server, _) = try server { $0.maxWaitMilliseconds = 0 }
        let clients = try (0..<8).map { _ in try client(server) }
        try await withThrowingTaskGroup(of: Void.self) { group in
            for caller in 0..<200 {
                group.addTask {
                    for size in [1, 100, 20_000, 400_000] {
                        let answer = try await get(clients[caller % 8], "big\(size + caller)")
                        #expect(answer.count == size + caller)
                    }
                }
            }
            try await group.waitForAll()
        }
        for client in clients { await client.close() }
    }

    @Test func wrongCertificatesAreToldApart() async throws {
        let (server, _) = try server(needsCertificate: true)
        try ours.make(["old"], days: -1)
        let foreign = try TestCertificates(["web"])
        let place = "TLS with 127.0.0.1:\(server.address.port) failed: "
        #expect(
            await failure(try client(server, certificate: "old")) == place
                + "the peer rejected the local certificate: expired"
        )
        #expect(
            await failure(try client(server, certificate: "web", of: foreign))
                == place + "the peer rejected the local certificate: unknown CA"
        )
        #expect(await failure(try client(server)) == place + "the peer requires a client certificate")
        #expect(
            await failure(try client(server, certificate: "web", authority: foreign.authority))
                == place + "its certificate is from an unknown CA"
        )
        #expect(
            await failure(try client(server, certificate: "web", serverName: .fixed("n2")))
                == place + "its certificate is not for n2"
        )
        #expect(try await get(try client(server, certificate: "web"), "k") == Array("k".utf8))
    }

    @Test func aClientWithoutTLSIsToldSoAndTheOtherWayRound() async throws {
        let (secure, _) = try server()
        let message = await failure(Self.client(secure, ConnectionOptions()))
        #expect(message.contains("the server requires TLS on this port"))
        let plain = try TestServer()
        #expect(await failure(try client(plain)).hasSuffix("the peer does not use TLS"))
    }

    /// For a cluster that goes over to TLS while it runs.
    @Test func oneListenerServesBothWhereItMay() async throws {
        let (server, _) = try server { $0.listeners[0].acceptsPlain = true }
        for client in [try client(server), Self.client(server, ConnectionOptions())] {
            #expect(try await get(client, "k") == Array("k".utf8))
            await client.close()
        }
        // Not all of the preface need arrive at once.
        let slow = try TestClient(server.address)
        for byte in Preface.bytes { try slow.send([byte]) }
        #expect(try slow.receive()?.header.type == FrameType.hello.rawValue)
    }

    @Test func newConnectionsGetTheNewCertificate() async throws {
        let certificates = try TestCertificates(["n1@127.0.0.1"])
        let files = TLSFiles(certificate: certificates.certificate("n1"), key: certificates.key("n1"))
        let credentials = try TLSCredentials(files, role: .server(needsCertificate: false))
        let server = try TestServer { $0.listeners[0].credentials = credentials }
        let before = try client(server, authority: certificates.authority)
        #expect(try await get(before, "k") == Array("k".utf8))

        try certificates.make(["n1@127.0.0.2"])
        #expect(credentials.refresh() == .loaded)
        #expect(try await get(before, "k") == Array("k".utf8))
        let after = try client(server, authority: certificates.authority)
        #expect(await failure(after).contains("its certificate is not for 127.0.0.1: "))
        await before.close()
    }

    @Test func garbageAndSilenceCostNothing() async throws {
        let (server, _) = try server { $0.prefaceTimeoutMilliseconds = 200 }
        var generator = SeededGenerator(seed: 1)
        for _ in 0..<50 {
            let client = try TestClient(server.address)
            // The beginning of a handshake, and what is none.
            let start: [UInt8] = Bool.random(using: &generator) ? [0x16, 3, 1, 0, 200, 1, 0, 0, 196, 3, 3] : []
            try client.send(start + (0..<300).map { _ in .random(in: 0...255, using: &generator) })
        }
        let silent = try TestClient(server.address)
        #expect(try silent.receive() == nil)
        try eventually("all have ended") { server.server.connectionCount == 0 }
        let client = try client(server)
        #expect(try await get(client, "k") == Array("k".utf8))
        await client.close()
    }
}
