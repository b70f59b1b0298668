import Foundation
import KVCore
import KVServer
import KVWire
import Logging
import Synchronization

@testable import KVGRPC

/// Answers a Get with its key as the value. The key `big` and a number has so many bytes; `late` is answered later;
/// `elsewhere` is not hosted here.
final class EchoHandler: RequestHandler {
    private let decoder = RequestDecoder()
    private let writer = ResponseWriter()
    private let answers: any LateAnswers

    init(_ answers: any LateAnswers) { self.answers = answers }

    func handle(
        _ requests: UnsafeBufferPointer<RequestFrame>,
        now: UInt64,
        outputLimit: Int,
        output: OutputBuffer
    ) -> Int {
        var answered = 0
        while answered < requests.count && (answered == 0 || output.count < outputLimit) {
            answer(requests[answered], output)
            answered += 1
        }
        return answered
    }

    private func answer(_ request: RequestFrame, _ output: OutputBuffer) {
        decoder.reset(firstPayloadBytes: request.payload.count)
        guard request.method == .get, let get = decoder.get(request.payload) else {
            return writer.error(request.requestID, RPCError(.invalidArgument, "no Get: 100 % wrong"), to: output)
        }
        let key = String(decoding: get.key, as: UTF8.self)
        if key.hasPrefix("big"), let count = Int(key.dropFirst(3)) {
            [UInt8](repeating: 1, count: count).withUnsafeBytes { writer.get(request.requestID, value: $0, to: output) }
        } else if key == "late" {
            let address = ReplyAddress(answers: answers, connection: request.connection, requestID: request.requestID)
            Thread.detachNewThread { address.send(GetResponse(value: Array("late".utf8), wasFound: true)) }
        } else if key == "elsewhere" {
            writer.error(request.requestID, RPCError(.notFound, "not here", reason: .notHosted), to: output)
        } else {
            writer.get(request.requestID, value: get.key, to: output)
        }
    }

    func hello(connection: UInt64, now: UInt64) -> Hello {
        Hello(serverTimeMilliseconds: now, limits: Limits(), node: "n1", serverVersion: "1.0.0", mapEpoch: 7)
    }

    func maintain(now: UInt64) -> Int { 20 }
}

/// Fails Sets as overloaded, answers Deletes with their time-out, and all else with the value `routed`.
struct EchoRouter: RequestRouter {
    func route(
        _ method: Method,
        _ request: [UInt8],
        timeoutMilliseconds: UInt64,
        _ reply: ReplyAddress
    ) -> @Sendable () -> Void {
        if method == .set {
            reply.send(RPCError(.resourceExhausted, "busy", reason: .overloaded, retryAfterMilliseconds: 1020))
        } else {
            let value = method == .delete ? "\(timeoutMilliseconds) ms" : "routed"
            reply.send(GetResponse(value: Array(value.utf8), wasFound: true))
        }
        return {}
    }
}

/// Lets the token `right` in, and the token `once` a single time.
final class OneTokenGuard: CallGuard {
    private var wasUsed = false

    func refusal(of method: Method, token: [UInt8]?, connection: UInt64, names: [String]) -> RPCError? {
        if token == Array("once".utf8) && !exchange(&wasUsed, with: true) { return nil }
        return token == Array("right".utf8) ? nil : RPCError(.unauthenticated, "no token for \(method.name)")
    }
}

/// A server on a free port of this machine, shut down when it goes out of scope.
final class GRPCTestServer {
    let server: GRPCServer
    let address: BoundAddress

    init(isGuarded: Bool = false, _ configure: (inout GRPCServer.Configuration) -> Void = { _ in }) throws {
        var configuration = GRPCServer.Configuration(
            listener: ListenerConfiguration(host: "127.0.0.1", port: 0),
            maxPayloadBytes: 8 << 20
        )
        configuration.threadCount = 2
        configure(&configuration)
        server = GRPCServer(configuration: configuration, router: EchoRouter(), logger: Logger(label: "test")) {
            (EchoHandler($0), isGuarded ? OneTokenGuard() : nil)
        }
        address = try server.start()
    }

    deinit { server.shutDown() }

    var heldBytes: Int { server.gauges.heldBytes.load(ordering: .relaxed) }

    func get(_ key: String) throws -> HTTP2Probe.Answer { try HTTP2Probe(address).get(key) }
}
