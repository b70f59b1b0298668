import Dispatch
import Glibc
import KVMetadata
import KVNode
import KVRegistryBackends
package import KVShardMap
import KVStatus
import KVWire
package import Logging
import NIOCore
import NIOHTTP1
import NIOPosix
import Synchronization

/// The read-only HTTP admin port: `/healthz`, `/readyz`, `/may-stop`, `/metrics`, and the dashboard at `/` with its
/// `/status.json`.
///
/// It is available from before the node reads its disk until the process exits.
package final class AdminServer: Sendable {
    struct Response: Sendable {
        var status: HTTPResponseStatus
        var body: String
        var contentType = "text/plain; version=0.0.4; charset=utf-8"
        /// Sent as the header `ShardKV-Phase`, so that a load balancer need not parse the body.
        var phase: Readiness.Phase?
    }

    /// Provides the data for the responses. Both functions may block for a long time.
    struct Source: Sendable {
        var reading: @Sendable () -> MetricsSnapshot
        /// - Parameter isFresh: if true, a cached status must not be used.
        var cluster: @Sendable (_ isFresh: Bool) -> ClusterStatus?
        var watchdog = Watchdog()
    }

    private static let page = Response(
        status: .ok,
        body: String(decoding: PackageResources.page_html, as: UTF8.self),
        contentType: "text/html; charset=utf-8"
    )

    /// The time after which a connection is closed. A request with `?wait=SECONDS` gets that time in addition.
    static let connectionTime = TimeAmount.seconds(10)

    /// Above this limit the oldest connection is closed, so that this port cannot use up the file descriptors.
    private static let maxConnections = 64

    /// The admin port has its own thread, so that it cannot delay the connections to other nodes.
    private static let eventLoopGroup = MultiThreadedEventLoopGroup(numberOfThreads: 1)

    /// The queue on which each slow path computes its response. With separate queues, a flood of requests cannot delay
    /// `/healthz`, which would make a supervisor kill the node, and `/readyz` does not wait behind paths that query
    /// other nodes.
    private let readers = Dictionary(
        uniqueKeysWithValues: ["/readyz", "/may-stop", "/metrics", "/status.json"].map {
            ($0, DispatchQueue(label: "admin"))
        }
    )
    /// The waiting requests by path. All requests for a path share the next response.
    private let waiting = Mutex<[String: [@Sendable (Response) -> Void]]>([:])
    private let channels = Mutex<[any Channel]>([])
    private let source = Mutex<Source?>(nil)
    private let dataDirectory: String?

    init(dataDirectory: String? = nil) { self.dataDirectory = dataDirectory }

    /// Binds the address, and starts serving requests.
    package static func start(at address: NodeAddress, dataDirectory: String?, logger: Logger)
        async throws(StartFailure) -> AdminServer
    {
        let admin = AdminServer(dataDirectory: dataDirectory)
        do {
            let channel = try await ServerBootstrap(group: eventLoopGroup)
                .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
                .childChannelOption(.allowRemoteHalfClosure, value: true)
                .childChannelInitializer { channel in
                    admin.admit(channel)
                    return channel.eventLoop.makeCompletedFuture {
                        try channel.pipeline.syncOperations.configureHTTPServerPipeline()
                        try channel.pipeline.syncOperations.addHandler(AdminHandler(admin))
                    }
                }
                .bind(host: address.host, port: address.port).get()
            let port = channel.localAddress?.port ?? address.port
            logger.info("dashboard, health and metrics at http://\(address.host):\(port)")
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
        channel.closeFuture.whenComplete { _ in self.channels.withLock { $0.removeAll { $0 === channel } } }
    }

    /// Makes `server` the source of the responses. Until then, the paths that need its data return 503.
    package func show(_ server: NodeServer) {
        let survey = server.makeSurvey()
        show(Source(reading: { server.reading }, cluster: survey.status, watchdog: server.watchdog))
    }

    func show(_ source: Source) { self.source.withLock { $0 = source } }

    /// - Parameter completion: is called once, on any thread.
    func respond(to path: String, _ completion: @escaping @Sendable (Response) -> Void) {
        if path == "/healthz" {
            let isStuck = source.withLock { $0?.watchdog.isHealthy == false }
            let stuck = Response(status: .serviceUnavailable, body: "an event loop is stalled: restart the node\n")
            return completion(isStuck ? stuck : Response(status: .ok, body: "ok\n"))
        }
        if path == "/" { return completion(Self.page) }
        guard let reader = readers[path] else {
            let body = "not found; the available paths are /, /status.json, /healthz, /readyz, /may-stop and /metrics\n"
            return completion(Response(status: .notFound, body: body))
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

    /// Whether the node has yet to create its data directory, which it does once it has found its cluster.
    private var isNewNode: Bool {
        guard let dataDirectory else { return false }
        return access(dataDirectory, F_OK) != 0 && errno == ENOENT
    }

    private func reading(for path: String) -> Response {
        let waits =
            "the node is starting: it is reading its disk, or waiting for the registry or for the first shard map\n"
        let starting = Response(status: .serviceUnavailable, body: waits, phase: .starting)
        guard let source = source.withLock({ $0 }) else {
            guard isNewNode else { return starting }
            return Response(status: .serviceUnavailable, body: EtcdAdmission.newNodeText, phase: .starting)
        }
        switch path {
        case "/readyz":
            let reading = source.reading()
            let status: HTTPResponseStatus = reading.readiness.isReady ? .ok : .serviceUnavailable
            return Response(status: status, body: reading.readinessText, phase: reading.readiness.phase)
        case "/may-stop":
            guard let cluster = source.cluster(true) else { return starting }
            let verdict = StopVerdict(node: source.reading().status.node, in: cluster)
            return Response(status: verdict.mayStop ? .ok : .serviceUnavailable, body: verdict.text)
        case "/metrics":
            let cluster = source.cluster(false)
            let reading = source.reading()
            let problems = cluster?.problems ?? reading.ownProblems
            return Response(status: .ok, body: reading.metrics(problems: problems, tolerance: cluster?.faultTolerance))
        default:
            guard let cluster = source.cluster(false) else { return starting }
            return Response(status: .ok, body: cluster.document.jsonText, contentType: "application/json")
        }
    }
}
