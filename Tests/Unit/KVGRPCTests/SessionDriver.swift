import KVCore
import KVEventLoop
import KVGRPC
import KVServerProtocol
import KVWire

/// A gRPC session without a socket, at a clock that stands still. The test plays its event loop.
final class SessionDriver {
    static let now = StopwatchTime(nanoseconds: 100_000_000_000)

    let session: any PortSession
    private let meter = CallMeter { SessionDriver.now }
    private var nextStream: UInt32 = 1

    init(port: GRPCPort = GRPCPort(), connection: UInt64 = 1) {
        let context = SessionContext(connection: connection, address: "test", authenticator: nil, meter: meter)
        session = port.makeSession(context, configuration: ServerConfiguration(host: "127.0.0.1", port: 0))
        let settings = HTTP2Probe.Frame(type: HTTP2Probe.FrameType.settings)
        receive(Array("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".utf8) + settings.bytes)
    }

    var totals: [CallMeter.Total] { CallMeter.totals(of: [meter], redisCommands: []) }

    func receiveGet(age: UInt64 = 0, timeout: String = "1S") { receiveCall("Get", age: age, timeout: timeout) }

    /// Receives a call whose bytes arrived `age` milliseconds ago.
    func receiveCall(_ method: String, age: UInt64 = 0, timeout: String = "1S") {
        let headers = HTTP2Probe.Frame(
            type: HTTP2Probe.FrameType.headers,
            flags: HTTP2Probe.endHeaders,
            stream: nextStream,
            payload: HTTP2Probe.block(HTTP2Probe.callFields("/kv.Kv/\(method)") + [("grpc-timeout", timeout)])
        )
        let data = HTTP2Probe.Frame(
            type: HTTP2Probe.FrameType.data,
            flags: HTTP2Probe.endStream,
            stream: nextStream,
            payload: HTTP2Probe.message(GetRequest(key: [1]).encoded())
        )
        nextStream += 2
        receive(headers.bytes + data.bytes, age: age)
    }

    func receiveCancellation(of stream: UInt32) {
        receive(HTTP2Probe.Frame(type: HTTP2Probe.FrameType.reset, stream: stream, payload: [0, 0, 0, 8]).bytes)
    }

    /// The payloads of the returned requests are no longer valid.
    func takeRequests() -> [RequestFrame] {
        let requests = [RequestFrame](unsafeUninitializedCapacity: 8) { buffer, count in
            count = session.peekRequests(into: buffer, now: .zero + 1000, turn: .endless)
        }
        session.removeRequests(requests.count)
        return requests
    }

    private func receive(_ bytes: [UInt8], age: UInt64 = 0) {
        let time = StopwatchTime(nanoseconds: Self.now.nanoseconds(since: .zero) - age * 1_000_000)
        bytes.withUnsafeBytes { session.receive($0, Arrival(time: time), now: .zero + 1000) }
    }
}
