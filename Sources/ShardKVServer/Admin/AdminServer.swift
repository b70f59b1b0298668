import Dispatch
import Glibc
package import Logging
import NIOCore
import NIOHTTP1
import NIOPosix
import Synchronization

/// Reports the node's state over HTTP: `/healthz`, `/readyz` and `/metrics`. Changes nothing.
///
/// It answers from before the node reads its disk until the process ends.
package final class AdminServer: Sendable {
    struct Response: Sendable {
        var status: HTTPResponseStatus
        var body: String
    }

    /// The time limit for a request and its answer. After it, the connection is closed.
    private static let connectionTime = TimeAmount.seconds(10)

    /// Above this limit the oldest connection is closed, so that this port cannot use up the file descriptors.
    private static let maxConnections = 64

    /// A thread of its own: the connections to other nodes must not wait for this port.
    private static let eventLoopGroup = MultiThreadedEventLoopGroup(numberOfThreads: 1)

    /// Reading the node takes long. A flood of such requests must not delay `/healthz`, or a supervisor ends the node.
    private let reader = DispatchQueue(label: "admin")
    /// By path: the requests that share the next reading.
    private let waiting = Mutex<[String: [@Sendable (Response) -> Void]]>([:])
    private let channels = Mutex<[any Channel]>([])
    private let read = Mutex<(@Sendable () -> NodeReading)?>(nil)

    /// Binds the address and answers from then on.
    package static func start(at address: ListenAddress, logger: Logger) async throws(StartFailure) -> AdminServer {
        let admin = AdminServer()
        do {
            let channel = try await ServerBootstrap(group: eventLoopGroup)
                .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
                .childChannelOption(.allowRemoteHalfClosure, value: true)
                .childChannelInitializer { channel in
                    admin.admit(channel)
                    let timer = channel.eventLoop.scheduleTask(in: connectionTime) { channel.close(promise: nil) }
                    channel.closeFuture.whenComplete { _ in timer.cancel() }
                    return channel.eventLoop.makeCompletedFuture {
                        try channel.pipeline.syncOperations.configureHTTPServerPipeline()
                        try channel.pipeline.syncOperations.addHandler(AdminHandler(admin))
                    }
                }
                .bind(host: address.host, port: Int(address.port)).get()
            let port = channel.localAddress?.port ?? Int(address.port)
            logger.info("health and metrics at http://\(address.host):\(port)")
            return admin
        } catch {
            let reason = (error as? IOError).map { String(cString: strerror($0.errnoCode)) } ?? "\(error)"
            throw StartFailure("can't listen at --admin-listen \(address.host):\(address.port): \(reason)")
        }
    }

    private func admit(_ channel: any Channel) {
        let oldest = channels.withLock { channels in
            channels.append(channel)
            return channels.count > Self.maxConnections ? channels.removeFirst() : nil
        }
        oldest?.close(promise: nil)
    }

    /// From now on, the answers describe this node.
    package func show(_ server: NodeServer) { show { server.reading } }

    func show(_ read: @escaping @Sendable () -> NodeReading) { self.read.withLock { $0 = read } }

    /// - Parameter completion: is called once, on any thread.
    func respond(to path: String, _ completion: @escaping @Sendable (Response) -> Void) {
        if path == "/healthz" { return completion(Response(status: .ok, body: "ok\n")) }
        guard ["/readyz", "/metrics"].contains(path) else {
            return completion(Response(status: .notFound, body: "there are /healthz, /readyz and /metrics\n"))
        }
        let isFirst = waiting.withLock { waiting in
            waiting[path, default: []].append(completion)
            return waiting[path]?.count == 1
        }
        guard isFirst else { return }
        reader.async { [self] in
            let completions = waiting.withLock { $0.removeValue(forKey: path) ?? [] }
            let response = reading(for: path)
            for completion in completions { completion(response) }
        }
    }

    private func reading(for path: String) -> Response {
        guard let reading = read.withLock({ $0 })?() else {
            return Response(status: .serviceUnavailable, body: "the node is starting\n")
        }
        if path == "/metrics" { return Response(status: .ok, body: reading.metrics) }
        let obstacles = reading.obstacles
        return obstacles.isEmpty
            ? Response(status: .ok, body: "ready\n")
            : Response(status: .serviceUnavailable, body: obstacles.map { "\($0)\n" }.joined())
    }
}
