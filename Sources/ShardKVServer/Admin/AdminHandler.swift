import NIOCore
import NIOHTTP1

/// One HTTP connection: a request, its answer, and the end.
final class AdminHandler: ChannelInboundHandler {
    typealias InboundIn = HTTPServerRequestPart
    typealias OutboundOut = HTTPServerResponsePart

    /// The page loads nothing but `/status.json`, and no other site can frame it.
    private static let contentPolicy =
        "default-src 'none'; script-src 'unsafe-inline'; style-src 'unsafe-inline'; img-src data:; "
        + "connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

    private let admin: AdminServer
    private var request: HTTPRequestHead?
    /// Requests that were pipelined behind the first are ignored.
    private var isDone = false

    init(_ admin: AdminServer) { self.admin = admin }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if isDone { return }
        switch unwrapInboundIn(data) {
        case .head(let head): request = head
        // No request here has a body, and one in tiny chunks takes long to parse.
        case .body:
            isDone = true
            context.close(promise: nil)
        case .end:
            isDone = true
            guard let request else { return }
            guard request.method == .GET || request.method == .HEAD else {
                return write(.init(status: .methodNotAllowed, body: "only GET and HEAD\n"), to: request, context)
            }
            let path = String(request.uri.prefix { $0 != "?" })
            let response = context.eventLoop.makePromise(of: AdminServer.Response.self)
            admin.respond(to: path) { response.succeed($0) }
            response.futureResult.assumeIsolated().whenSuccess { self.write($0, to: request, context) }
        }
    }

    /// A client may end its side after its request, and still wait for the answer.
    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if event as? ChannelEvent == .inputClosed && !isDone { context.close(promise: nil) }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }

    private func write(_ response: AdminServer.Response, to request: HTTPRequestHead, _ context: ChannelHandlerContext)
    {
        let headers: HTTPHeaders = [
            "Content-Type": response.contentType, "Content-Length": "\(response.body.utf8.count)",
            "Connection": "close", "Cache-Control": "no-store", "X-Content-Type-Options": "nosniff",
            "Content-Security-Policy": Self.contentPolicy,
        ]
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
