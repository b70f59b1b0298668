import KVCore
import KVMembership
import KVServerProtocol
import KVWire

/// Sends the answers of one event loop that depend on no local record: errors, each `UngatedResponse`, and the
/// responses of other nodes.
final class Responder {
    private let channel: ReplyChannel
    private let forwarder: Forwarder
    private let longestCall: UInt64
    /// Takes the response in `resume`.
    private lazy var scratch = OutputBuffer()

    init(_ node: Node, channel: ReplyChannel) {
        self.channel = channel
        forwarder = node.forwarder
        longestCall = node.times.longestCall
    }

    func send(_ response: some UngatedResponse, _ active: ActiveRequest) {
        channel.frames.response(active.id, response, to: channel.output(of: active))
    }

    func fail(_ error: RPCError, _ active: ActiveRequest) {
        channel.frames.error(active.id, error, to: channel.output(of: active))
    }

    /// Answers with a response that is written in steps.
    func begin(_ source: some SteppedResponse<some UngatedResponse>, _ active: ActiveRequest) -> LongReply {
        LongReply(source, to: active.request.pointee, on: channel) { _, _ in }
    }

    /// Defers the answer to a request. Call it at most once for each request.
    func deferReply(to request: NodeRequest) -> DeferredReply { DeferredReply(address: channel.address(of: request)) }

    /// Lets `body` answer a deferred request as if it had just arrived.
    func resume(_ request: NodeRequest, now: MonotonicTime, _ body: (ActiveRequest) -> Void) {
        var request = request
        withUnsafeMutablePointer(to: &request) { request in
            let active = ActiveRequest(request: request, now: now, output: scratch)
            body(active)
            channel.endCall(active, from: 0, now: channel.meter.now)
        }
        if scratch.count > 0 { channel.sink.sendFromLoop(scratch.bytes, to: request.connection) }
        scratch.clear()
    }

    // MARK: Responses of other nodes

    /// Defers the answer to a request that the `Forwarder` takes over.
    /// - Parameter answerBytes: the expected size of the response.
    func origin(
        of request: NodeRequest,
        shard: Int,
        answerBytes: Int = 0,
        connection: ConnectionLiveness,
        now: MonotonicTime
    ) -> Forwarder.Origin {
        channel.lateBytes += answerBytes
        return Forwarder.Origin(
            caller: request.caller,
            shard: shard,
            address: channel.address(of: request),
            deadline: request.deadline(now: now, longestCall: longestCall).earlier(by: request.replyMilliseconds),
            connection: connection,
            bytes: request.payload.count + answerBytes
        )
    }

    /// Has the node `name` answer an operator's request.
    func relay(
        _ request: some RequestMessage,
        _ frame: NodeRequest,
        to name: String,
        answerBytes: Int,
        now: MonotonicTime
    ) {
        channel.lateBytes += answerBytes
        let timeout = frame.deadline(now: now, longestCall: longestCall).milliseconds(since: now)
        forwarder.relay(
            request,
            for: frame.caller,
            to: name,
            timeoutMilliseconds: timeout,
            bytes: answerBytes,
            channel.address(of: frame)
        )
    }
}

/// Sends the answer to one request after its batch has ended. Any thread may use it, once.
struct DeferredReply: Sendable {
    fileprivate let address: ReplyAddress

    func send(_ error: RPCError) { address.send(error) }

    func send(_ response: some UngatedResponse) { address.send(response) }

    /// Like `send`, but only for the connection's own event loop, which it need not wake.
    func sendFromLoop(_ response: some UngatedResponse) { address.sendFromLoop(response) }

    /// Answers a Watch with changes that the `CommitGate` has released.
    func send(changes: [GatedChanges], cursor: [UInt8], isExistingComplete: Bool) {
        var response = WatchResponse(cursor: cursor, isExistingComplete: isExistingComplete)
        for part in changes { response.changes += part.released }
        address.send(response)
    }

    /// Tells a watcher that it must begin again.
    func sendBeginAgain() { address.send(WatchResponse(beginAgain: true)) }

    /// Ends a scan that has no shard left to read.
    func sendEndOfScan() { address.send(ScanResponse()) }
}
