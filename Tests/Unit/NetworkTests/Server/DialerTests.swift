import Glibc
import KVCore
import KVMetadata
import KVServerProtocol
import KVShardMap
import KVTLS
import KVWire
import Logging
import Synchronization
import TestCluster
import Testing

@testable import KVEventLoop

/// A loop's connections to other nodes.
@Suite(.serialized)
struct DialerTests {
    /// A server that dials. It forwards each Get to `n1`, and answers at the end of a pass.
    private final class Caller {
        let dialer: Dialer
        let server: EpollServer
        let address: BoundAddress

        init(to target: BoundAddress, host: String? = nil, _ configure: (inout Dialer.Options) -> Void = { _ in })
            throws
        {
            var options = Dialer.Options()
            options.connectTimeoutMilliseconds = 10_000
            options.detourMilliseconds = 10_000
            configure(&options)
            let dialer = Dialer(options: options)
            dialer.update(["n1": NodeAddress(host: host ?? target.host, port: Int(target.port))])
            let configuration = ServerConfiguration(host: "127.0.0.1", port: 0, threadCount: 2)
            self.dialer = dialer
            server = EpollServer(configuration: configuration, logger: Logger(label: "test"), dialer: dialer) {
                Forwarder(dialer, $1)
            }
            address = try server.start()[0]
        }

        func start<Request: RequestMessage>(
            _ request: Request,
            to node: String = "n1",
            timeout: UInt32 = 10_000
        ) -> Outcome<Request.Response> {
            let outcome = Outcome<Request.Response>()
            dialer.send(request, to: node, timeoutMilliseconds: timeout) { result in
                outcome.result.withLock { $0 = result }
            }
            return outcome
        }

        func get(_ key: String, timeout: UInt32 = 10_000) -> Outcome<GetResponse> {
            start(GetRequest(key: Array(key.utf8)), timeout: timeout)
        }
    }

    private final class Outcome<Response: Sendable>: Sendable {
        let result = Mutex<Result<Response, RPCError>?>(nil)

        func wait() throws -> Response {
            try eventually("the request has ended") { result.withLock { $0 != nil } }
            return try result.withLock { $0! }.get()
        }

        var error: RPCError? {
            do { _ = try wait() } catch { return error as? RPCError }
            return nil
        }
    }

    private final class Forwarder: RequestHandler, @unchecked Sendable {
        private let dialer: Dialer
        let meter = CallMeter { SteadyClock.stopwatch }
        private let answers: any DeferredResponseSink
        private let thread = pthread_self()
        private var ready: [(connection: UInt64, frame: [UInt8])] = []
        private(set) var lateCount = 0

        init(_ dialer: Dialer, _ answers: any DeferredResponseSink) {
            self.dialer = dialer
            self.answers = answers
        }

        func handle(
            _ requests: UnsafeBufferPointer<RequestFrame>,
            now: MonotonicTime,
            outputLimit: Int,
            output: OutputBuffer
        )
            -> Int
        {
            for request in requests {
                let (connection, header) = (
                    request.connection, FrameHeader(type: .response, requestID: request.requestID)
                )
                let get = (try? GetRequest(decoding: request.payload)) ?? GetRequest(key: [])
                lateCount += 1
                dialer.send(get, to: "n1", timeoutMilliseconds: 10_000) { [self] result in
                    let payload = pthread_self() == thread ? (try? result.get().encoded()) ?? [] : []
                    ready.append((connection, TestClient.frame(header, payload)))
                }
            }
            return requests.count
        }

        func endPass(now: MonotonicTime) -> Int {
            for (connection, frame) in exchange(&ready, with: []) {
                frame.withUnsafeBytes { answers.sendFromLoop($0, to: connection) }
            }
            return .max
        }

        func hello(connection: UInt64, now: MonotonicTime) -> Hello {
            EchoHandler().hello(connection: connection, now: now)
        }
        func maintain(now: MonotonicTime) -> Int { 60_000 }
    }

    private static let delete = DeleteRequest(key: [1])

    @Test func eachLoopUsesItsOwnConnectionAndKeepsTheOrder() throws {
        let target = try TestServer()
        let caller = try Caller(to: target.address)
        let clients = try (0..<4).map { _ in try TestClient(caller.address) }
        for client in clients {
            try client.send(Preface.bytes + (0..<100).flatMap { TestClient.get("key \($0)", requestID: $0) })
        }
        for client in clients {
            _ = try client.receive()
            for id in 0..<100 { #expect(try client.receive()?.value == Array("key \(id)".utf8)) }
        }
        #expect(target.server.connectionCount == 2)
    }

    @Test func aRequestThatTakesTurnsMayBeAnsweredLate() throws {
        let target = try TestServer()
        let caller = try Caller(to: target.address)
        let client = try TestClient(caller.address)
        let header = FrameHeader(type: .request, code: Method.getStatus.rawValue, requestID: 3)
        try client.send(Preface.bytes + TestClient.frame(header, GetRequest(key: [7]).encoded()))
        // The connection stays only because an answer is owed.
        client.endSending()
        _ = try client.receive()
        #expect(try client.receive()?.value == [7])
    }

    @Test(arguments: [false, true]) func largeMessagesTravelBothWays(isSecure: Bool) throws {
        let certificates = try TestCertificates(["n1@127.0.0.1"])
        let files = TLSFiles(
            certificate: certificates.certificate("n1"),
            key: certificates.key("n1"),
            authorities: certificates.authority
        )
        let ours = isSecure ? try TLSCredentials(files, role: .client) : nil
        let theirs = isSecure ? try TLSCredentials(files, role: .server(needsCertificate: true)) : nil
        let target = try TestServer { $0.listeners[0].credentials = theirs }
        let caller = try Caller(to: target.address, host: "localhost") { $0.credentials = ours }
        let set = SetRequest(key: [1], value: [UInt8](repeating: 1, count: 1 << 20), ttlMilliseconds: 1)
        let sets = (0..<20).map { _ in caller.start(set) }
        #expect(try caller.get("big3000000").wait().value.count == 3_000_000)
        for set in sets { _ = try set.wait() }
        guard isSecure else { return }
        caller.dialer.update(["n2": NodeAddress(host: target.address.host, port: Int(target.address.port))])
        #expect(caller.start(Self.delete, to: "n2").error?.reason == .wrongPeer)
        #expect(caller.dialer.wrongPeers["n2"]?.hasSuffix("its certificate is not for n2") == true)
    }

    @Test func noRequestGoesToANodeThatFailsItsProof() throws {
        let target = try TestServer()
        let fault = RPCError(.unavailable, "wrong proof", reason: .wrongPeer)
        let caller = try Caller(to: target.address) {
            $0.welcome = { _, _ in
                (IntroduceRequest(cluster: "c", node: "n2", process: 1, challenge: [], proof: []), { _ in fault })
            }
        }
        #expect(caller.get("secret").error == fault)
        #expect(caller.dialer.wrongPeers == ["n1": "wrong proof"])
        #expect(target.counters.requests.load(ordering: .relaxed) == 1)
    }

    @Test func theErrorTellsWhetherARequestMayHaveBeenExecuted() throws {
        let target = try TestServer()
        let caller = try Caller(to: target.address)
        #expect(caller.start(Self.delete, to: "n9").error?.message == "the shard map has no node n9")
        let sent = caller.start(Self.delete)
        try eventually("it has arrived") { target.counters.deletes.withLock { $0.count == 1 } }
        target.server.shutDown()
        #expect(sent.error?.reason == .indeterminate)
        #expect(caller.start(Self.delete).error?.reason == .refused)
    }

    @Test func theLateAnswerToAnExpiredRequestGoesToNoOtherRequest() throws {
        let target = try TestServer()
        let caller = try Caller(to: target.address)
        _ = try caller.get("open").wait()
        #expect(caller.start(Self.delete, timeout: 300).error?.code == .deadlineExceeded)
        target.counters.isHeld.store(true, ordering: .relaxed)
        let next = caller.get("hold")
        try eventually("it is held") { target.counters.isHolding.load(ordering: .relaxed) }
        target.counters.answerDeletes()
        target.counters.isHeld.store(false, ordering: .relaxed)
        #expect(try next.wait().value == Array("hold".utf8))
        #expect(try caller.get("next").wait().value == Array("next".utf8))
    }

    @Test func aSilentConnectionIsReplaced() throws {
        let target = try TestServer()
        let caller = try Caller(to: target.address) { $0.silenceMilliseconds = 100 }
        _ = try caller.get("open").wait()
        let patient = caller.start(Self.delete)
        #expect(caller.start(Self.delete, timeout: 300).error?.code == .deadlineExceeded)
        #expect(patient.error?.message.hasPrefix("no response for 100 ms") == true)
        _ = try caller.get("again").wait()
    }

    @Test func aSilentConnectionEndsWithoutAnotherRequest() throws {
        let target = try TestServer()
        let caller = try Caller(to: target.address) { $0.silenceMilliseconds = 1000 }
        _ = try caller.get("open").wait()
        #expect(caller.start(Self.delete, timeout: 300).error?.code == .deadlineExceeded)
        // The target keeps a connection for as long as it owes an answer.
        try eventually("it is closed") { Self.socket(where: { BoundAddress(ofPeer: $0) == target.address }) == nil }
    }

    private static func socket(where isMeant: (Int32) -> Bool) -> Int32? {
        (0..<min(getdtablesize(), 1 << 14)).first(where: isMeant)
    }

    @Test func aSlowNodeKeepsItsConnection() throws {
        let target = try TestServer()
        let caller = try Caller(to: target.address) { ($0.lossMilliseconds, $0.silenceMilliseconds) = (1, 60_000) }
        _ = try caller.get("open").wait()
        let patient = caller.start(Self.delete)
        #expect(caller.start(Self.delete, timeout: 700).error?.code == .deadlineExceeded)
        try eventually("it has arrived") { target.counters.answerDeletes() > 0 }
        _ = try patient.wait()
    }

    @Test func aSlowHandshakeGoesOnWhenItsRequestsHaveFailed() throws {
        let target = try TestServer { $0.threadCount = 1 }
        let holder = try TestClient(target.address)
        target.counters.isHeld.store(true, ordering: .relaxed)
        try holder.send(Preface.bytes + TestClient.get("hold", requestID: 1))
        try eventually("it is held") { target.counters.isHolding.load(ordering: .relaxed) }
        let hellos = EchoHandler.Counters()
        let caller = try Caller(to: target.address) {
            ($0.connectTimeoutMilliseconds, $0.lossMilliseconds, $0.silenceMilliseconds) = (100, 1, 60_000)
            $0.welcome = { _, _ in
                hellos.requests.add(1, ordering: .relaxed)
                return nil
            }
        }
        for _ in 1...2 { #expect(caller.get("early").error?.message.hasPrefix("no HELLO") == true) }
        target.counters.isHeld.store(false, ordering: .relaxed)
        try eventually("the HELLO has arrived") { hellos.requests.load(ordering: .relaxed) == 1 }
        #expect(try caller.get("late").wait().value == Array("late".utf8))
        #expect(hellos.requests.load(ordering: .relaxed) == 1)
    }

    @Test func aConnectionThatLosesItsPacketsIsReplacedEarly() throws {
        let target = try TestServer()
        let caller = try Caller(to: target.address) { ($0.lossMilliseconds, $0.silenceMilliseconds) = (100, 60_000) }
        _ = try caller.get("open").wait()
        try dropPackets(ofConnectionTo: target.address)
        let patient = caller.start(Self.delete, timeout: 60_000)
        try eventually("it is replaced") { caller.get("again", timeout: 300).error == nil }
        #expect(patient.error?.message.hasPrefix("no response for 100 ms") == true)
        #expect(patient.error?.code == .deadlineExceeded, "only a timeout counts against the link")
    }

    /// Gives the socket that a server of this process has accepted a filter that lets no packet pass.
    private func dropPackets(ofConnectionTo address: BoundAddress) throws {
        let found = Self.socket { BoundAddress(ofPeer: $0) != nil && BoundAddress(of: $0) == address }
        let socket = try #require(found)
        // One instruction of classic BPF, "return 0", in a `struct sock_fprog`.
        withUnsafePointer(to: (UInt16(6), UInt16(0), UInt32(0))) { instruction in
            var program = (UInt16(1), instruction)
            let size = socklen_t(MemoryLayout.size(ofValue: program))
            #expect(setsockopt(socket, SOL_SOCKET, SO_ATTACH_FILTER, &program, size) == 0)
        }
    }

    @Test func anAnswerThatWaitsInTheSocketDoesNotTimeOut() throws {
        let target = try TestServer()
        let caller = try Caller(to: target.address)
        _ = try caller.get("open").wait()
        let late = caller.start(Self.delete, timeout: 1000)
        try eventually("it has arrived") { target.counters.deletes.withLock { $0.count == 1 } }
        // The caller's loop stands still beyond the timeout, and the answer arrives meanwhile.
        caller.dialer.send(Self.delete, to: "n9", timeoutMilliseconds: 1) { [counters = target.counters] _ in
            counters.answerDeletes()
            usleep(1_200_000)
        }
        _ = try late.wait()
    }

    /// A caller whose heartbeats have connected, and whose new connections fail from then on.
    private func callerWithoutNewConnections(to target: TestServer, hasSpare: Bool) throws -> Caller {
        let hellos = EchoHandler.Counters()
        let caller = try Caller(to: target.address) {
            $0.renewalMilliseconds = 250
            $0.welcome = { _, _ throws(RPCError) in
                if hellos.requests.add(1, ordering: .relaxed).newValue <= (hasSpare ? 2 : 1) { return nil }
                throw RPCError(.unavailable, "no more")
            }
        }
        try eventually("new connections are known to fail") {
            _ = caller.start(Self.heartbeat).error
            return caller.dialer.failingDials == ["n1": "no more"]
        }
        return caller
    }

    private static let heartbeat = HeartbeatRequest(node: "n2", process: 1, incarnation: 1)

    @Test(arguments: [true, false]) func allLoopsForwardOnTheOpenConnections(hasSpare: Bool) throws {
        let target = try TestServer()
        let caller = try callerWithoutNewConnections(to: target, hasSpare: hasSpare)
        for client in try (0..<4).map({ _ in try TestClient(caller.address) }) {
            try client.send(Preface.bytes + TestClient.get("big3000000", requestID: 1))
            _ = try client.receive()
            #expect(try client.receive()?.value?.count == 3_000_000)
        }
        // Heartbeats never share a connection with such responses.
        #expect((caller.start(Self.heartbeat).error?.message == "no more") == !hasSpare)
    }

    @Test func aSilentConnectionWorksAgainIfNoNewOneOpens() throws {
        let target = try TestServer { $0.threadCount = 1 }
        let hellos = EchoHandler.Counters()
        let caller = try Caller(to: target.address) {
            $0.silenceMilliseconds = 100
            $0.welcome = { _, _ throws(RPCError) in
                if !hellos.isHeld.load(ordering: .relaxed) { return nil }
                throw RPCError(.unavailable, "no more")
            }
        }
        _ = caller.start(Self.heartbeat).error
        hellos.isHeld.store(true, ordering: .relaxed)
        // Each of these silences one open connection, until none is left.
        try eventually("all are given up") { caller.start(Self.delete, timeout: 300).error?.message == "no more" }
        target.counters.answerDeletes()
        try eventually("one is back") { caller.get("again", timeout: 300).error == nil }
    }

    @Test func aDrainingNodeAnswersWhatItWasAsked() throws {
        let target = try TestServer()
        let caller = try Caller(to: target.address)
        let sent = caller.start(Self.delete)
        try eventually("it has arrived") { target.counters.deletes.withLock { $0.count == 1 } }
        target.server.beginDraining()
        try eventually("new requests are refused") { caller.get("new").error?.reason == .refused }
        target.counters.answerDeletes()
        _ = try sent.wait()
        try eventually("the connection is closed") { target.server.connectionCount == 0 }
    }
}
