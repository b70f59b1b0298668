import Glibc
import KVCore
import KVMetadata
import KVServerProtocol
import KVWire
import Logging
import Synchronization

@testable import KVEventLoop
@testable import KVGRPC

/// Answers a Get with its key as the value. The key `big` and a number has so many bytes; `late` is answered when the
/// test says so; `elsewhere` is not hosted here, and `shed` is shed. Fails Sets as overloaded, answers Deletes with
/// their timeout, and GetShardContents in steps.
final class EchoHandler: RequestHandler {
    final class Shared: Sendable {
        let late = Mutex<[ReplyAddress]>([])
        let accessRevision = Atomic<UInt64>(0)

        func answerLate() {
            for address in late.withLock({ exchange(&$0, with: []) }) {
                address.send(GetResponse(value: Array("late".utf8), wasFound: true))
            }
        }
    }

    private final class Steps: IncrementalResponse {
        let requestID: UInt32
        var stepsLeft = 100

        init(_ requestID: UInt32) { self.requestID = requestID }

        func step(now: MonotonicTime, output: OutputBuffer) -> Bool {
            stepsLeft -= 1
            if stepsLeft > 0 { return false }
            ResponseFrames().response(requestID, GetResponse(value: Array("steps".utf8), wasFound: true), to: output)
            return true
        }
    }

    private let writer = ResponseFrames()
    let meter = CallMeter(isShared: true) { SteadyClock.stopwatch }
    private let answers: any DeferredResponseSink
    private let shared: Shared
    let authenticator: (any Authenticator)?
    private(set) var lateCount = 0

    init(_ answers: any DeferredResponseSink, _ shared: Shared, isGuarded: Bool) {
        self.answers = answers
        self.shared = shared
        authenticator = isGuarded ? TwoTokens(shared) : nil
    }

    func handle(
        _ requests: UnsafeBufferPointer<RequestFrame>,
        now: MonotonicTime,
        outputLimit: Int,
        output: OutputBuffer
    ) -> Int {
        var answered = 0
        while answered < requests.count && (answered == 0 || output.count < outputLimit) {
            let id = requests[answered].requestID
            do throws(RPCError) {
                if let value = try value(for: requests[answered]) {
                    writer.response(id, GetResponse(value: value, wasFound: true), to: output)
                }
            } catch { writer.error(id, error, to: output) }
            answered += 1
        }
        return answered
    }

    /// Returns the value to answer with, or nil if the answer is deferred.
    private func value(for request: RequestFrame) throws(RPCError) -> [UInt8]? {
        guard request.isRouted else { throw RPCError(.internal, "not routed") }
        if let authenticator, !authenticator.isKnown(request.connection) {
            throw authenticator.refuse(request.method, on: request.connection)
        }
        if request.method == .set {
            throw RPCError(.resourceExhausted, "busy", reason: .overloaded, retryAfterMilliseconds: 1020)
        }
        if request.method == .delete { return Array("\((request.timeoutMilliseconds + 59_999) / 60_000) min".utf8) }
        guard let get = try? GetRequest(decoding: request.payload) else {
            throw RPCError(.invalidArgument, "no Get: 100 % wrong")
        }
        let key = String(decoding: get.key, as: UTF8.self)
        if key.hasPrefix("big"), let count = Int(key.dropFirst(3)) { return [UInt8](repeating: 1, count: count) }
        if key == "elsewhere" { throw RPCError(.notFound, "not here", reason: .notHosted) }
        if key == "shed" { throw Overload.error }
        guard key == "late" else { return get.key }
        lateCount += 1
        let address = ReplyAddress(answers: answers, call: request.call, requestID: request.requestID, meter: meter)
        shared.late.withLock { $0.append(address) }
        return nil
    }

    func begin(_ request: RequestFrame, now: MonotonicTime, output: OutputBuffer) -> (any IncrementalResponse)? {
        Steps(request.requestID)
    }

    func hello(connection: UInt64, now: MonotonicTime) -> Hello {
        Hello(
            serverTimeMilliseconds: now.milliseconds,
            limits: Limits(),
            node: "n1",
            serverVersion: "1.0.0",
            mapEpoch: 7
        )
    }

    var accessRevision: UInt64 { shared.accessRevision.load(ordering: .relaxed) }
    func maintain(now: MonotonicTime) -> Int { 20 }
}

/// Knows the token `right`, and the token `once` until the access list changes.
final class TwoTokens: Authenticator {
    private let shared: EchoHandler.Shared
    private var tokens: [UInt64: String] = [:]

    init(_ shared: EchoHandler.Shared) { self.shared = shared }

    func present(token: [UInt8]?, on connection: UInt64) {
        tokens[connection] = token.map { String(decoding: $0, as: UTF8.self) }
    }

    func isKnown(_ connection: UInt64) -> Bool {
        let isRevoked = shared.accessRevision.load(ordering: .relaxed) > 0
        return tokens[connection] == "right" || tokens[connection] == "once" && !isRevoked
    }

    func grant(of connection: UInt64) -> CallerGrant? { nil }

    func count(calls: Int, on connection: UInt64) {}

    func refuse(_ method: Method, on connection: UInt64) -> RPCError {
        RPCError(.unauthenticated, "no token for \(method.name)")
    }
}

/// A server on a free port of this machine, shut down when it goes out of scope.
final class GRPCTestServer {
    let server: EpollServer
    let address: BoundAddress
    let shared = EchoHandler.Shared()

    init(isGuarded: Bool = false, _ configure: (inout ServerConfiguration) -> Void = { _ in }) throws {
        let limits = Limits(maxKeyBytes: 1000, maxValueBytes: 8 << 20)
        var configuration = ServerConfiguration(host: "127.0.0.1", port: 0, threadCount: 2, limits: limits)
        configuration.listeners[0].translator = GRPCPort()
        configure(&configuration)
        server = EpollServer(configuration: configuration, logger: Logger(label: "test")) { [shared] in
            EchoHandler($1, shared, isGuarded: isGuarded)
        }
        address = try server.start()[0]
    }

    deinit { server.shutDown() }

    var heldBytes: Int { server.usage.bytes }

    func get(_ key: String) throws -> HTTP2Probe.Answer { try HTTP2Probe(address).get(key) }
}

/// Whether something happens on another thread within 20 seconds.
func eventually(_ condition: () -> Bool) -> Bool {
    for _ in 0..<4000 where !condition() { usleep(5000) }
    return condition()
}
