internal import Glibc
internal import NIOCore
internal import NIOHTTP1
internal import NIOPosix

/// A POST request over HTTP/1.1, on a connection of its own: so a request that could not be sent is told from an
/// answer that was lost.
struct HTTPPost {
    enum Failure: Error {
        /// Nothing was sent.
        case unreachable(String)
        /// It was sent, but there is no answer, or not all of it.
        case lost(String)
    }

    private typealias Connection = NIOAsyncChannel<HTTPClientResponsePart, HTTPClientRequestPart>

    static let connectTimeout = TimeAmount.seconds(2)

    var endpoint: EtcdAddress.Endpoint
    var tls: EtcdRegistry.TLS?
    var path: String
    var body: String

    /// - Parameters:
    ///   - timeout: for the answer, to its end; the connection closes then. Nil = no limit.
    ///   - receive: takes the next bytes of the answer, and returns false to close the connection.
    /// - Returns: the status code.
    func send(timeout: TimeAmount?, receive: (ByteBuffer) -> Bool) async throws(Failure) -> UInt {
        let connection: Connection
        do {
            connection = try await connect()
        } catch {
            throw .unreachable(Self.describe(error))
        }
        let channel = connection.channel
        let start = NIODeadline.now()
        let timer = timeout.map { channel.eventLoop.scheduleTask(in: $0) { channel.close(promise: nil) } }
        defer { timer?.cancel() }
        var failure = "the connection was closed"
        do {
            let status = try await connection.executeThenClose { answer, request in
                try Task.checkCancellation()
                try await self.write(to: request)
                return try await self.read(answer, receive)
            }
            if let status { return status }
        } catch {
            failure = Self.describe(error)
        }
        failure += tls == nil ? " (if it speaks TLS, add --etcd-ca)" : " (check --etcd-ca and --etcd-certificate)"
        if let timeout, NIODeadline.now() >= start + timeout {
            failure = "no answer in \(timeout.nanoseconds / 1_000_000_000) s"
        }
        throw .lost(failure)
    }

    /// - Returns: the status code; nil if the end is missing.
    private func read(
        _ answer: NIOAsyncChannelInboundStream<HTTPClientResponsePart>,
        _ receive: (ByteBuffer) -> Bool
    ) async throws -> UInt? {
        var status: UInt?
        for try await part in answer {
            switch part {
            case .head(let head): status = head.status.code
            case .body(let bytes): if !receive(bytes) { return status }
            case .end: return status
            }
        }
        return nil
    }

    private func connect() async throws -> Connection {
        try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .connectTimeout(Self.connectTimeout)
            .channelOption(.tcpOption(.tcp_nodelay), value: 1)
            .connect(host: endpoint.host, port: endpoint.port) { channel in
                channel.eventLoop.makeCompletedFuture {
                    if let tls { try channel.pipeline.syncOperations.addHandler(tls(endpoint.host)) }
                    try channel.pipeline.syncOperations.addHTTPClientHandlers()
                    return try Connection(wrappingChannelSynchronously: channel)
                }
            }
    }

    private func write(to request: NIOAsyncChannelOutboundWriter<HTTPClientRequestPart>) async throws {
        let headers: HTTPHeaders = [
            "Host": "\(endpoint)", "Content-Type": "application/json", "Content-Length": "\(body.utf8.count)",
            "Connection": "close",
        ]
        // At once: a server that has the whole body may answer and close before another part is written.
        try await request.write(contentsOf: [
            .head(HTTPRequestHead(version: .http1_1, method: .POST, uri: path, headers: headers)),
            .body(.byteBuffer(ByteBuffer(string: body))),
            .end(nil),
        ])
    }

    /// The error as a message for the user.
    private static func describe(_ error: any Error) -> String {
        switch error {
        case let error as NIOConnectionError:
            error.connectionErrors.last.map { describe($0.error) } ?? "the host name is not known"
        case let error as IOError: String(cString: strerror(error.errnoCode))
        case ChannelError.connectTimeout: "no connection in \(connectTimeout.nanoseconds / 1_000_000_000) s"
        default: "\(error)"
        }
    }
}
