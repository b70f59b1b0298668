internal import Glibc
internal import KVShardMap
internal import NIOCore
internal import NIOHTTP1
internal import NIOPosix

/// A request over HTTP/1.1. Its errors distinguish a request that was never sent from a response that was lost.
struct HTTPCall {
    enum Failure: Error {
        /// Nothing was sent.
        case unreachable(String)
        /// The request may have been sent, but the response is missing or incomplete.
        case lost(String)
        /// The connection stayed open, but no whole response arrived in time.
        case timedOut(String)
    }

    var endpoint: NodeAddress
    var tls: EtcdRegistry.TLS?
    var method = HTTPMethod.POST
    var path: String
    var body: String
    /// The pool to take a connection from. If nil, the request opens its own connection.
    var pool: ConnectionPool?
    /// Whether the request is still needed. It is checked after waiting for a connection from the pool.
    var isNeeded: @Sendable () -> Bool = { true }

    /// - Parameters:
    ///   - timeout: the time limit for the whole response, after which the connection is closed, or nil for no limit.
    ///   - receive: is called with each chunk of the response body, and returns false to close the connection.
    /// - Returns: the status code.
    func send(timeout: TimeAmount?, receive: (ByteBuffer) -> Bool) async throws(Failure) -> UInt {
        let connection: HTTPConnection
        do {
            func connect() async throws -> HTTPConnection { try await HTTPConnection(to: endpoint, tls: tls) }
            connection =
                if let pool { try await pool.take(while: isNeeded, connect: connect) } else { try await connect() }
        } catch {
            throw .unreachable(Self.describe(error))
        }
        var isReusable = false
        let start = NIODeadline.now()
        let timer = timeout.map { connection.channel.eventLoop.scheduleTask(in: $0) { connection.close() } }
        defer {
            timer?.cancel()
            if isReusable, let pool { pool.add(connection) } else { connection.close() }
        }
        var failure = "the connection was closed"
        do {
            try Task.checkCancellation()
            var answerHead: HTTPResponseHead?
            for try await part in connection.send(head, body: body) {
                switch (part, answerHead) {
                case (.head(let head), _): answerHead = head
                case (.body(let bytes), let head?): if !receive(bytes) { return head.status.code }
                case (.end, let head?):
                    isReusable = head.isKeepAlive
                    return head.status.code
                case (_, nil): break
                }
            }
        } catch {
            failure = Self.describe(error)
        }
        // A port that serves only gRPC ends an HTTP/1.1 request just as a port with other TLS settings does.
        let aboutTLS = tls == nil ? "if etcd uses TLS, add --etcd-ca" : "check --etcd-ca and --etcd-certificate"
        failure += " (\(aboutTLS); if etcd has --listen-client-http-urls, use that port)"
        if let timeout, NIODeadline.now() >= start + timeout {
            throw .timedOut("no answer in \(timeout.nanoseconds / 1_000_000_000) s")
        }
        throw .lost(failure)
    }

    private var head: HTTPRequestHead {
        let headers: HTTPHeaders = [
            "Host": "\(endpoint)", "Content-Type": "application/json", "Content-Length": "\(body.utf8.count)",
        ]
        return HTTPRequestHead(version: .http1_1, method: method, uri: path, headers: headers)
    }

    /// The error as a message for the user.
    private static func describe(_ error: any Error) -> String {
        switch error {
        case let error as NIOConnectionError:
            error.connectionErrors.last.map { describe($0.error) } ?? "the host name is not known"
        case let error as IOError: String(cString: strerror(error.errnoCode))
        case ChannelError.ioOnClosedChannel: "the connection was closed"
        case ChannelError.connectTimeout:
            "no connection in \(HTTPConnection.connectTimeout.nanoseconds / 1_000_000_000) s"
        default: "\(error)"
        }
    }
}
