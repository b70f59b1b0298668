package import KVAdmin
package import KVCore
package import KVRegistry
package import KVReplica
package import KVServerProtocol
package import KVShardMap
package import KVWire

/// The node's external dependencies: other nodes, the registry, and the clocks. Tests simulate them.
///
/// Completions are called once, on any thread, perhaps before the call returns.
package protocol NodeEnvironment: HostClocks {
    /// A monotonic clock in nanoseconds, for measuring durations.
    var stopwatch: StopwatchTime { get }
    /// The CPU time of the calling thread, in nanoseconds.
    var workNanoseconds: UInt64 { get }
    /// An observer of the writes that the node executes as a primary. It is nil outside the simulation.
    var replicaObserver: (any ReplicaObserver)? { get }

    func after(milliseconds: UInt64, _ body: @escaping @Sendable () -> Void)

    /// Sends a request to another node, over a connection that is authenticated as belonging to this cluster.
    func send<Request: RequestMessage>(
        _ request: Request,
        to node: String,
        timeoutMilliseconds: UInt32,
        _ completion: @escaping @Sendable (Result<Request.Response, RPCError>) -> Void
    )

    /// Like `send`, but for a request that is encoded already. The response is not decoded.
    func send(
        _ request: EncodedRequest,
        to node: String,
        timeoutMilliseconds: UInt32,
        _ completion: @escaping EncodedRequest.Completion
    )

    /// Like `send`, but at another address than the one that the registry has for the node.
    func send<Request: RequestMessage>(
        _ request: Request,
        to node: String,
        at address: NodeAddress,
        timeoutMilliseconds: UInt32,
        _ completion: @escaping @Sendable (Result<Request.Response, RPCError>) -> Void
    )

    func replace(
        _ changes: [RegistryChange],
        _ completion: @escaping @Sendable (Result<[RegistryOutcome], RegistryError>) -> Void
    )

    /// Reads all entries of the registry. `completion` is not called if the registry is unreachable.
    func readRegistry(_ completion: @escaping @Sendable ([RegistryEntry]) -> Void)

    func findEnded(_ processes: [UInt64], _ completion: @escaping @Sendable (Set<UInt64>) -> Void)

    /// Reads all entries of the registry, even if it has lost writes.
    func inspectRegistry(_ completion: @escaping @Sendable (Result<[RegistryEntry], RegistryError>) -> Void)

    /// Stops using the registry until it has this generation.
    func rejectRegistry(generationsBefore generation: UInt64)

    /// Writes a new generation of the registry, and puts it in force. `completion` gets nil after a success.
    func installRegistry(
        _ entries: [RegistryEntry],
        generation: UInt64,
        _ completion: @escaping @Sendable (RegistryError?) -> Void
    )

    /// Has `AdminService` answer an operator's request, off the event loops.
    func administer<Request: AdminRequest>(
        _ request: Request,
        planner: PlannerDriver,
        onChange: @escaping ChangeObserver,
        _ completion: @escaping @Sendable (Result<Request.Response, RPCError>) -> Void
    )
}

extension NodeEnvironment {
    package var replicaObserver: (any ReplicaObserver)? { nil }
    package var stopwatch: StopwatchTime { StopwatchTime(nanoseconds: now.milliseconds * 1_000_000) }
    package var workNanoseconds: UInt64 { now.milliseconds * 1_000_000 }

    package func send<Request: RequestMessage>(
        _ request: Request,
        to node: String,
        at address: NodeAddress,
        timeoutMilliseconds: UInt32,
        _ completion: @escaping @Sendable (Result<Request.Response, RPCError>) -> Void
    ) {
        completion(.failure(RPCError(.unavailable, "the nodes of this cluster cannot change their addresses")))
    }

    package func inspectRegistry(_ completion: @escaping @Sendable (Result<[RegistryEntry], RegistryError>) -> Void) {
        readRegistry { completion(.success($0)) }
    }

    package func rejectRegistry(generationsBefore generation: UInt64) {}

    package func installRegistry(
        _ entries: [RegistryEntry],
        generation: UInt64,
        _ completion: @escaping @Sendable (RegistryError?) -> Void
    ) {
        completion(RegistryError(.unusable, "the registry of this cluster cannot be rebuilt"))
    }

    package func administer<Request: AdminRequest>(
        _ request: Request,
        planner: PlannerDriver,
        onChange: @escaping ChangeObserver,
        _ completion: @escaping @Sendable (Result<Request.Response, RPCError>) -> Void
    ) {
        completion(.failure(RPCError(.failedPrecondition, "the settings and the policy of this cluster are fixed")))
    }
}
