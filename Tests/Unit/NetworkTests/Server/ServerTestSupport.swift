import Glibc
import KVCore
import KVMetadata
import KVServerProtocol
import KVWire
import Logging
import Synchronization
import Testing

@testable import KVEventLoop

/// Answers a Get with its key as the value, or, where the key is `big` and a number, with so many bytes; a Set with
/// nothing; a Delete when it is told to. Takes anybody for a member who asks to be one.
final class EchoHandler: RequestHandler {
    private let writer = ResponseFrames()
    let meter = CallMeter(isShared: true) { SteadyClock.stopwatch }
    private let counters: Counters
    private let answers: (any DeferredResponseSink)?
    private(set) var lateCount = 0
    private(set) var lateBytes = 0
    private var members: Set<UInt64> = []
    private var authenticated: Set<UInt64> = []

    final class Counters: Sendable {
        let requests = Atomic<Int>(0)
        /// Those that came alone, with others of their kind.
        let crossConnectionBatch = Atomic<Int>(0)
        let maintenances = Atomic<Int>(0)
        let loops = Atomic<Int>(0)
        /// Of answers that take several.
        let steps = Atomic<Int>(0)
        /// A connection is anonymous until it sends Authenticate.
        let wantsToken = Atomic(false)
        /// No token counts any more.
        let isRevoked = Atomic(false)
        /// While the first is set, a Get of `hold` stops its loop, and sets the second.
        let isHeld = Atomic(false)
        let isHolding = Atomic(false)
        /// What a Delete holds beside its request.
        let bytesOfDelete = Atomic<Int>(0)
        /// The number of a connection that is served as if it carried replication.
        let replicatingConnection = Atomic<UInt64>(0)
        /// The numbers of the connections that were reported as closed.
        let ended = Mutex<[UInt64]>([])
        /// Deletes that are not answered yet.
        let deletes = Mutex<[ReplyAddress]>([])

        /// Returns how many.
        @discardableResult
        func answerDeletes() -> Int {
            let addresses = deletes.withLock { deletes in
                defer { deletes = [] }
                return deletes
            }
            for address in addresses { address.send(MutationResponse()) }
            return addresses.count
        }
    }

    init(counters: Counters = Counters(), answers: (any DeferredResponseSink)? = nil) {
        self.counters = counters
        self.answers = answers
        counters.loops.add(1, ordering: .relaxed)
    }

    func begin(_ request: RequestFrame, now: MonotonicTime, output: OutputBuffer) -> (any IncrementalResponse)? {
        SteppedAnswer(request, counters: counters)
    }

    func handleEach(
        _ requests: UnsafeBufferPointer<RequestFrame>,
        now: MonotonicTime,
        output: OutputBuffer,
        answered: (Int, Int) -> Void
    ) {
        if requests.count > 1 { counters.crossConnectionBatch.add(requests.count, ordering: .relaxed) }
        for index in requests.indices {
            _ = handle(UnsafeBufferPointer(rebasing: requests[index...index]), now: now, outputLimit: 1, output: output)
            answered(index, lateBytes)
        }
    }

    func handle(
        _ requests: UnsafeBufferPointer<RequestFrame>,
        now: MonotonicTime,
        outputLimit: Int,
        output: OutputBuffer
    ) -> Int {
        var answered = 0
        lateBytes = 0
        for request in requests {
            if answered > 0 && output.count + lateBytes >= outputLimit { break }
            if request.method == .set, (try? SetRequest(decoding: request.payload)) != nil {
                writer.response(request.requestID, MutationResponse(), to: output)
            } else if request.method == .get, let get = try? GetRequest(decoding: request.payload) {
                let key = String(decoding: get.key, as: UTF8.self)
                while key == "hold" && counters.isHeld.load(ordering: .relaxed) {
                    counters.isHolding.store(true, ordering: .relaxed)
                    usleep(1000)
                }
                if key.hasPrefix("big"), let count = Int(key.dropFirst(3)) {
                    let value = [UInt8](repeating: UInt8(truncatingIfNeeded: request.requestID), count: count)
                    value.withUnsafeBytes { writer.get(request.requestID, value: $0, wasFound: true, to: output) }
                } else {
                    writer.response(request.requestID, GetResponse(value: get.key, wasFound: true), to: output)
                }
            } else if request.method == .delete, let answers {
                lateCount += 1
                lateBytes += counters.bytesOfDelete.load(ordering: .relaxed)
                let address = ReplyAddress(
                    answers: answers,
                    call: request.call,
                    requestID: request.requestID,
                    meter: meter
                )
                counters.deletes.withLock { $0.append(address) }
            } else if request.method == .introduce {
                members.insert(request.connection)
                writer.response(request.requestID, MutationResponse(), to: output)
            } else if request.method == .authenticate {
                authenticated.insert(request.connection)
                writer.response(request.requestID, MutationResponse(), to: output)
            } else {
                writer.error(request.requestID, RPCError(.invalidArgument, "malformed"), to: output)
            }
            answered += 1
        }
        counters.requests.add(answered, ordering: .relaxed)
        return answered
    }

    func isMember(connection: UInt64) -> Bool { members.contains(connection) }

    func account(of connection: UInt64) -> SchedulingAccount? {
        connection == counters.replicatingConnection.load(ordering: .relaxed) ? .replication : .caller(.unrestricted)
    }

    func ended(connection: UInt64) { counters.ended.withLock { $0.append(connection) } }

    func isAnonymous(connection: UInt64) -> Bool {
        counters.wantsToken.load(ordering: .relaxed) && (!authenticated.contains(connection) || accessRevision > 0)
    }

    var accessRevision: UInt64 { counters.isRevoked.load(ordering: .relaxed) ? 1 : 0 }

    func hello(connection: UInt64, now: MonotonicTime) -> Hello {
        Hello(
            serverTimeMilliseconds: now.milliseconds,
            limits: Limits(),
            node: "n1",
            serverVersion: "1.0.0",
            mapEpoch: 7
        )
    }

    func maintain(now: MonotonicTime) -> Int {
        counters.maintenances.add(1, ordering: .relaxed)
        return 20
    }
}

/// Answers what may take long in a number of steps, its payload's first byte.
final class SteppedAnswer: IncrementalResponse {
    private let requestID: UInt32
    private let writer = ResponseFrames()
    private var stepsLeft: Int
    private let counters: EchoHandler.Counters

    init(_ request: RequestFrame, counters: EchoHandler.Counters) {
        requestID = request.requestID
        stepsLeft = Int(request.payload.first ?? 1)
        self.counters = counters
    }

    func step(now: MonotonicTime, output: OutputBuffer) -> Bool {
        if output.count == 0 { writer.beginFrame(in: output) }
        let part = [UInt8](repeating: UInt8(stepsLeft), count: 10_000)
        part.withUnsafeBytes { output.append($0) }
        counters.steps.add(1, ordering: .relaxed)
        stepsLeft -= 1
        if stepsLeft > 0 { return false }
        writer.endFrame(requestID, from: 0, in: output)
        return true
    }
}

/// A server on a free port of this machine, shut down when it goes out of scope.
final class TestServer {
    let server: EpollServer
    let address: BoundAddress
    let counters: EchoHandler.Counters

    init(host: String = "127.0.0.1", _ configure: (inout ServerConfiguration) -> Void = { _ in }) throws {
        var configuration = ServerConfiguration(
            host: host,
            port: 0,
            threadCount: 2,
            limits: Limits(maxValueBytes: 64 << 20)
        )
        configure(&configuration)
        let counters = EchoHandler.Counters()
        self.counters = counters
        server = EpollServer(configuration: configuration, logger: Logger(label: "test")) { _, answers in
            EchoHandler(counters: counters, answers: answers)
        }
        address = try server.start()[0]
    }

    deinit { server.shutDown() }

    var heldBytes: Int { server.usage.bytes }

    /// A client that has sent the preface and read the HELLO.
    func client() throws -> TestClient {
        let client = try TestClient(address)
        try client.send(Preface.bytes)
        try #require(try client.receive()?.header.type == FrameType.hello.rawValue)
        return client
    }

    func expectItServes() throws {
        let client = try client()
        try client.get("still there", requestID: 5)
        #expect(try client.receive()?.value == Array("still there".utf8))
    }
}

struct TestFailure: Error, CustomStringConvertible {
    let description: String
    init(_ description: String) { self.description = "\(description): \(String(cString: strerror(errno)))" }
}

/// A blocking client that knows nothing but the protocol's bytes.
final class TestClient {
    struct Frame: Equatable {
        var header: FrameHeader
        var payload: [UInt8]
        var value: [UInt8]? { (try? GetResponse(decoding: payload))?.value }
        var error: RPCError { payload.withUnsafeBytes { RPCError(header: header, payload: $0) } }
    }

    private var socket: Int32 = -1

    init(_ address: BoundAddress, receiveBufferBytes: Int32? = nil) throws {
        var hints = addrinfo()
        hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
        hints.ai_flags = AI_NUMERICHOST
        var found: UnsafeMutablePointer<addrinfo>?
        guard getaddrinfo(address.host, String(address.port), &hints, &found) == 0, let found else {
            throw TestFailure("getaddrinfo")
        }
        defer { freeaddrinfo(found) }
        socket = Glibc.socket(found.pointee.ai_family, Int32(SOCK_STREAM.rawValue), 0)
        guard socket >= 0 else { throw TestFailure("socket") }
        // No test waits for ever.
        var timeout = timeval(tv_sec: 20, tv_usec: 0)
        setsockopt(socket, SOL_SOCKET, SO_RCVTIMEO, &timeout, socklen_t(MemoryLayout<timeval>.size))
        setsockopt(socket, SOL_SOCKET, SO_SNDTIMEO, &timeout, socklen_t(MemoryLayout<timeval>.size))
        if var bytes = receiveBufferBytes {
            setsockopt(socket, SOL_SOCKET, SO_RCVBUF, &bytes, socklen_t(MemoryLayout<Int32>.size))
        }
        guard connect(socket, found.pointee.ai_addr, found.pointee.ai_addrlen) == 0 else {
            throw TestFailure("connect")
        }
    }

    deinit { close() }

    func close() {
        if socket >= 0 { _ = Glibc.close(socket) }
        socket = -1
    }

    /// Ends the connection at once, as a process that is killed with unread answers.
    func reset() {
        var option = linger(l_onoff: 1, l_linger: 0)
        setsockopt(socket, SOL_SOCKET, SO_LINGER, &option, socklen_t(MemoryLayout<linger>.size))
        close()
    }

    func endSending() { shutdown(socket, Int32(SHUT_WR)) }

    func send(_ bytes: [UInt8]) throws {
        var rest = bytes[...]
        while !rest.isEmpty {
            let count = try trySend(rest, waits: true)
            rest = rest.dropFirst(count)
        }
    }

    /// Sends until the server takes no more for a while; returns how much it took.
    func sendWhileItIsTaken(_ bytes: [UInt8]) throws -> Int {
        var sent = 0
        var idleRounds = 0
        while sent < bytes.count && idleRounds < 50 {
            let count = try trySend(bytes[sent...], waits: false)
            sent += count
            idleRounds = count > 0 ? 0 : idleRounds + 1
            if count == 0 { usleep(10_000) }
        }
        return sent
    }

    /// Sends what the socket takes now, if it is still open.
    func offer(_ bytes: [UInt8]) { _ = try? trySend(bytes[...], waits: false) }

    /// What has arrived; empty = nothing, or the connection has ended.
    func take(waits: Bool) -> [UInt8] {
        [UInt8](unsafeUninitializedCapacity: 4096) { buffer, count in
            count = max(0, recv(socket, buffer.baseAddress, buffer.count, waits ? 0 : Int32(MSG_DONTWAIT)))
        }
    }

    private func trySend(_ bytes: ArraySlice<UInt8>, waits: Bool) throws -> Int {
        let flags = Int32(MSG_NOSIGNAL) | (waits ? 0 : Int32(MSG_DONTWAIT))
        let count = bytes.withUnsafeBytes { Glibc.send(socket, $0.baseAddress, $0.count, flags) }
        if count >= 0 { return count }
        if !waits && errno == EAGAIN { return 0 }
        throw TestFailure("send")
    }

    static func frame(_ header: FrameHeader, _ payload: [UInt8]) -> [UInt8] {
        var header = header
        header.payloadLength = UInt32(payload.count)
        var bytes = [UInt8](repeating: 0, count: FrameHeader.byteCount)
        bytes.withUnsafeMutableBytes { header.write(to: $0.baseAddress!) }
        return bytes + payload
    }

    static func get(_ key: String, requestID: UInt32) -> [UInt8] {
        frame(
            FrameHeader(type: .request, code: Method.get.rawValue, requestID: requestID),
            GetRequest(key: Array(key.utf8)).encoded()
        )
    }

    func get(_ key: String, requestID: UInt32) throws { try send(Self.get(key, requestID: requestID)) }

    /// The next frame, or nil if the server closed the connection.
    func receive() throws -> Frame? {
        guard let bytes = try receive(FrameHeader.byteCount) else { return nil }
        let header = bytes.withUnsafeBytes { FrameHeader(reading: $0.baseAddress!) }
        guard let payload = try receive(Int(header.payloadLength)) else { throw TestFailure("a cut frame") }
        return Frame(header: header, payload: payload)
    }

    private func receive(_ count: Int) throws -> [UInt8]? {
        var bytes: [UInt8] = []
        while bytes.count < count {
            let chunk = try [UInt8](unsafeUninitializedCapacity: count - bytes.count) { buffer, arrived in
                let received = recv(socket, buffer.baseAddress, buffer.count, 0)
                if received < 0 && errno == EAGAIN { throw TestFailure("nothing came") }
                arrived = max(0, received)
            }
            if chunk.isEmpty {
                return bytes.isEmpty ? nil : bytes
            }
            bytes += chunk
        }
        return bytes
    }
}

/// A seeded generator, so that a failure can be repeated.
struct SeededGenerator: RandomNumberGenerator {
    private var state: UInt64
    init(seed: UInt64) { state = seed }

    mutating func next() -> UInt64 {
        state &+= 0x9E37_79B9_7F4A_7C15
        var mixed = state
        mixed = (mixed ^ (mixed >> 30)) &* 0xBF58_476D_1CE4_E5B9
        mixed = (mixed ^ (mixed >> 27)) &* 0x94D0_49BB_1331_11EB
        return mixed ^ (mixed >> 31)
    }
}

/// Waits until something that happens on another thread has happened.
func eventually(_ what: String, _ condition: () throws -> Bool) throws {
    for _ in 0..<2000 {
        if try condition() { return }
        usleep(5000)
    }
    throw TestFailure("not within 10 seconds: \(what)")
}
