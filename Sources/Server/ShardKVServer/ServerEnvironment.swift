import KVAdmin
import KVConnections
import KVCore
import KVEventLoop
import KVMembership
import KVMetadata
import KVNode
import KVPlanner
import KVRegistry
import KVRegistryBackends
import KVServerProtocol
import KVShardMap
import KVTLS
import KVWire
import Logging
import NIOCore
import Synchronization

/// The production `NodeEnvironment`: real connections to other servers, the registry, and this machine's clocks.
final class ServerEnvironment: NodeEnvironment {
    /// The limit on concurrent administrative calls, each of which reads the registry and may run the planner.
    private static let maxOperatorCalls = 8

    private let operatorCalls = Atomic(0)
    private let clock = SteadyClock()
    private let eventLoopGroup: any EventLoopGroup
    private let registry: GenerationalRegistry
    private let introducer: PeerAuthenticator
    private let credentials: TLSCredentials?
    private let logger: Logger
    private let loggedRefusals = Mutex<Set<String>>([])
    /// Sends requests to other nodes. Its connections live in the server's event loops.
    let dialer: Dialer

    /// - Parameter introducer: authenticates this server to the others.
    /// - Parameter credentials: for TLS between the nodes, or nil.
    init(
        registry: GenerationalRegistry,
        times: ReplicationTimes,
        introducer: PeerAuthenticator,
        credentials: TLSCredentials?,
        eventLoopGroup: any EventLoopGroup,
        logger: Logger
    ) {
        self.logger = logger
        self.eventLoopGroup = eventLoopGroup
        self.registry = registry
        self.introducer = introducer
        self.credentials = credentials
        var dialing = Dialer.Options()
        // Reconnect after packet loss before the failure detector would suspect the peer.
        dialing.lossMilliseconds = times.silence * 4 / 5
        dialing.silenceMilliseconds = times.isolation
        dialing.credentials = credentials
        dialing.mark = "shardkv-" + String(introducer.secret.number(for: "hello of nodes", []), radix: 16)
        dialing.welcome = { node, hello throws(RPCError) in
            let proof = try introducer.proof(for: node, hello)
            return (proof.request, { proof.fault(in: $0) })
        }
        dialer = Dialer(options: dialing)
    }

    /// Sets the addresses of the other nodes.
    func update(_ addresses: [String: NodeAddress]) {
        dialer.update(addresses)
    }

    // MARK: NodeEnvironment

    var now: MonotonicTime { clock.now }
    var stopwatch: StopwatchTime { SteadyClock.stopwatch }
    var workNanoseconds: UInt64 { SteadyClock.workNanoseconds }
    var wall: WallTime { SteadyClock.wall }

    func after(milliseconds: UInt64, _ body: @escaping @Sendable () -> Void) {
        eventLoopGroup.any().scheduleTask(in: .milliseconds(Int64(clamping: milliseconds)), body)
    }

    func send<Request: RequestMessage>(
        _ request: Request,
        to node: String,
        timeoutMilliseconds: UInt32,
        _ completion: @escaping @Sendable (Result<Request.Response, RPCError>) -> Void
    ) {
        dialer.send(request, to: node, timeoutMilliseconds: timeoutMilliseconds, completion)
    }

    func send(
        _ request: EncodedRequest,
        to node: String,
        timeoutMilliseconds: UInt32,
        _ completion: @escaping EncodedRequest.Completion
    ) {
        dialer.send(request, to: node, timeoutMilliseconds: timeoutMilliseconds, completion)
    }

    func send<Request: RequestMessage>(
        _ request: Request,
        to node: String,
        at address: NodeAddress,
        timeoutMilliseconds: UInt32,
        _ completion: @escaping @Sendable (Result<Request.Response, RPCError>) -> Void
    ) {
        var options = ConnectionOptions()
        options.connectTimeoutMilliseconds = Int64(timeoutMilliseconds)
        options.tls = credentials.map { TLSOptions(credentials: $0, serverName: .node) }
        options.welcome = { [introducer] node, hello throws(RPCError) in try introducer.proof(for: node, hello) }
        let connections = NodeConnections(endpoints: [node: address], eventLoopGroup: eventLoopGroup, options: options)
        _ = connections.start(request, to: node, timeoutMilliseconds: timeoutMilliseconds) { result in
            completion(result)
            Task { await connections.close() }
        }
    }

    func replace(
        _ changes: [RegistryChange],
        _ completion: @escaping @Sendable (Result<[RegistryOutcome], RegistryError>) -> Void
    ) {
        Task {
            do throws(RegistryError) { completion(.success(try await registry.replace(changes))) } catch {
                report(error, ofWriteTo: changes.first?.key ?? "")
                completion(.failure(error))
            }
        }
    }

    /// Logs a refusal once, although the write is repeated. An outage is reported by the registry's health check.
    private func report(_ error: RegistryError, ofWriteTo key: String) {
        guard [.tooLarge, .unusable].contains(error.reason) else { return }
        let line = "the registry refuses a write to its key \(key.prefix { $0 != "/" }): \(error.message)"
        if loggedRefusals.withLock({ $0.insert(line).inserted }) { logger.error("\(line)") }
    }

    func readRegistry(_ completion: @escaping @Sendable ([RegistryEntry]) -> Void) {
        Task { if let snapshot = try? await registry.read() { completion(snapshot.entries) } }
    }

    func inspectRegistry(_ completion: @escaping @Sendable (Result<[RegistryEntry], RegistryError>) -> Void) {
        let finish: @Sendable (Result<[RegistryEntry], RPCError>) -> Void = { result in
            completion(result.mapError { RegistryError(.unavailable, $0.message) })
        }
        serve(finish) { [registry] () throws(RPCError) in
            do throws(RegistryError) { return try await registry.inspect() } catch {
                throw RPCError(.unavailable, error.message)
            }
        }
    }

    func rejectRegistry(generationsBefore generation: UInt64) { registry.reject(generationsBefore: generation) }

    func installRegistry(
        _ entries: [RegistryEntry],
        generation: UInt64,
        _ completion: @escaping @Sendable (RegistryError?) -> Void
    ) {
        Task {
            do throws(RegistryError) {
                try await registry.install(entries, generation: generation)
                completion(nil)
            } catch { completion(error) }
        }
    }

    func administer<Request: AdminRequest>(
        _ request: Request,
        planner: PlannerDriver,
        onChange: @escaping ChangeObserver,
        _ completion: @escaping @Sendable (Result<Request.Response, RPCError>) -> Void
    ) {
        let service = AdminService(registry, onChange: onChange) {
            let observation = planner.observation
            let statuses: [GetStatusResponse] = await withCheckedContinuation { continuation in
                planner.survey(observation.conditions) { continuation.resume(returning: $0) }
            }
            return (statuses, observation)
        }
        serve(completion) { () throws(RPCError) in try await service.call(request) }
    }

    /// Runs an operator's call in a task, unless too many are running.
    private func serve<Answer: Sendable>(
        _ completion: @escaping @Sendable (Result<Answer, RPCError>) -> Void,
        _ body: @escaping @Sendable @concurrent () async throws(RPCError) -> Answer
    ) {
        guard operatorCalls.add(1, ordering: .relaxed).newValue <= Self.maxOperatorCalls else {
            operatorCalls.subtract(1, ordering: .relaxed)
            return completion(.failure(RPCError(.unavailable, "too many administrative calls at once: try again")))
        }
        Task {
            defer { operatorCalls.subtract(1, ordering: .relaxed) }
            do throws(RPCError) { completion(.success(try await body())) } catch { completion(.failure(error)) }
        }
    }

    func findEnded(_ processes: [UInt64], _ completion: @escaping @Sendable (Set<UInt64>) -> Void) {
        Task { completion(await registry.ended(processes)) }
    }
}
