import KVNode
import NIOCore
import NIOHTTP1

/// Serves one HTTP request on a connection to the admin port, and then closes the connection.
final class AdminHandler: ChannelInboundHandler {
    typealias InboundIn = HTTPServerRequestPart
    typealias OutboundOut = HTTPServerResponsePart

    /// The dashboard loads nothing but `/status.json`, and no other site can frame it.
    private static let contentPolicy =
        "default-src 'none'; script-src 'unsafe-inline'; style-src 'unsafe-inline'; img-src data:; "
        + "connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

    private static let maxWaitSeconds: Int64 = 3600

    private let admin: AdminServer
    private var timeout: Scheduled<Void>?
    private var request: HTTPRequestHead?
    /// Whether the first request has been read. Requests that were pipelined behind it are ignored.
    private var isDone = false

    init(_ admin: AdminServer) { self.admin = admin }

    func handlerAdded(context: ChannelHandlerContext) { close(context, in: AdminServer.connectionTime) }

    func handlerRemoved(context: ChannelHandlerContext) { timeout?.cancel() }

    private func close(_ context: ChannelHandlerContext, in time: TimeAmount) {
        timeout?.cancel()
        timeout = context.eventLoop.scheduleTask(in: time) { [channel = context.channel] in channel.close(promise: nil)
        }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if isDone { return }
        switch unwrapInboundIn(data) {
        case .head(let head): request = head
        // Close the connection if the request has a body. No path needs one, and a body in tiny chunks is expensive to
        // parse.
        case .body:
            isDone = true
            context.close(promise: nil)
        case .end:
            isDone = true
            guard let request else { return }
            guard request.method == .GET || request.method == .HEAD else {
                return write(
                    .init(status: .methodNotAllowed, body: "only GET and HEAD are supported\n"),
                    to: request,
                    context
                )
            }
            let parts = request.uri.split(separator: "?", maxSplits: 1)
            let path = parts.first.map(String.init) ?? ""
            var wait = TimeAmount.zero
            if path == "/may-stop", parts.count == 2 {
                guard parts[1].hasPrefix("wait="), let seconds = Int64(parts[1].dropFirst(5)),
                    (0...Self.maxWaitSeconds).contains(seconds)
                else {
                    let body = "use /may-stop?wait=SECONDS, with up to \(Self.maxWaitSeconds) seconds\n"
                    return write(.init(status: .badRequest, body: body), to: request, context)
                }
                wait = .seconds(seconds)
                close(context, in: wait + AdminServer.connectionTime)
            }
            answer(request, for: path, until: .now() + wait, context)
        }
    }

    /// Retries each second until the status is 200 or the deadline has passed.
    private func answer(
        _ request: HTTPRequestHead,
        for path: String,
        until deadline: NIODeadline,
        _ context: ChannelHandlerContext
    ) {
        let promise = context.eventLoop.makePromise(of: AdminServer.Response.self)
        admin.respond(to: path) { promise.succeed($0) }
        promise.futureResult.assumeIsolated().whenSuccess { response in
            guard response.status != .ok, .now() < deadline, context.channel.isActive else {
                return self.write(response, to: request, context)
            }
            context.eventLoop.assumeIsolated().scheduleTask(in: .seconds(1)) {
                self.answer(request, for: path, until: deadline, context)
            }
        }
    }

    /// Closes a half-closed connection only if its request is incomplete. A client may half-close after its request,
    /// and still wait for the response.
    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if event as? ChannelEvent == .inputClosed && !isDone { context.close(promise: nil) }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }

    private func write(_ response: AdminServer.Response, to request: HTTPRequestHead, _ context: ChannelHandlerContext)
    {
        var headers: HTTPHeaders = [
            "Content-Type": response.contentType, "Content-Length": "\(response.body.utf8.count)",
            "Connection": "close", "Cache-Control": "no-store", "X-Content-Type-Options": "nosniff",
            "Content-Security-Policy": Self.contentPolicy,
        ]
        if let phase = response.phase { headers.add(name: "ShardKV-Phase", value: phase.rawValue) }
        let head = HTTPResponseHead(version: .http1_1, status: response.status, headers: headers)
        context.write(wrapOutboundOut(.head(head)), promise: nil)
        if request.method != .HEAD {
            let body = context.channel.allocator.buffer(string: response.body)
            context.write(wrapOutboundOut(.body(.byteBuffer(body))), promise: nil)
        }
        context.writeAndFlush(wrapOutboundOut(.end(nil))).assumeIsolated().whenComplete { _ in
            context.close(promise: nil)
        }
    }
}
