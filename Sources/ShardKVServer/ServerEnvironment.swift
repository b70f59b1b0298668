import KVCore
import KVMembership
import KVRegistry
import KVSecurity
import KVNode
import KVSharding
import KVEventLoop
import KVConnections
import KVWire
import NIOCore
import Synchronization

/// The real world of a node: connections to other servers, the registry, and this machine's clocks.
final class ServerEnvironment: NodeEnvironment {
    private let clock = SteadyClock()
    private let eventLoopGroup: any EventLoopGroup
    private let registry: any Registry
    /// The server's loops take it, and hold its connections.
    let dialer: Dialer

    /// - Parameter options: by which the other servers know this one.
    init(
        registry: any Registry,
        times: ReplicationTimes,
        options: ConnectionOptions,
        eventLoopGroup: any EventLoopGroup
    ) {
        self.eventLoopGroup = eventLoopGroup
        self.registry = registry
        var dialing = Dialer.Options()
        // A connection that loses its packets is replaced before its node counts as silent for long.
        dialing.lossMilliseconds = times.silence * 4 / 5
        dialing.silenceMilliseconds = times.isolation
        dialing.credentials = options.tls?.credentials
        dialing.welcome = { node, hello throws(RPCError) in
            try options.welcome(node, hello).map { ($0.request, $0.fault) }
        }
        dialer = Dialer(options: dialing)
    }

    /// Where the other nodes listen.
    func update(_ addresses: [String: NodeAddress]) {
        dialer.update(addresses.mapValues { Dialer.Address(host: $0.host, port: $0.port) })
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

    func replace(
        _ changes: [RegistryChange],
        _ completion: @escaping @Sendable (Result<[RegistryOutcome], RegistryError>) -> Void
    ) {
        Task {
            do throws(RegistryError) { completion(.success(try await registry.replace(changes))) } catch {
                completion(.failure(error))
            }
        }
    }

    func readRegistry(_ completion: @escaping @Sendable ([RegistryEntry]) -> Void) {
        Task { if let snapshot = try? await registry.read() { completion(snapshot.entries) } }
    }

    func changeSettings(
        _ change: SettingsChange,
        _ completion: @escaping @Sendable (Result<SettingsReport, RPCError>) -> Void
    ) {
        Task {
            do throws(RPCError) { completion(.success(try await StoredSettings(registry).change(change))) } catch {
                completion(.failure(error))
            }
        }
    }

    func findEnded(_ processes: [UInt64], _ completion: @escaping @Sendable (Set<UInt64>) -> Void) {
        Task { completion(await registry.ended(processes)) }
    }
}
