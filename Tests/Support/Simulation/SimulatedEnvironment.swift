internal import KVAdmin
internal import KVCore
internal import KVHistory
internal import KVMetadata
internal import KVNode
internal import KVPlanner
internal import KVRegistry
import KVReplica
internal import KVShardMap
internal import KVWire

/// What one simulated process sees of the world; nothing once it has ended.
final class SimulatedEnvironment: NodeEnvironment, ReplicaObserver, @unchecked Sendable {
    private unowned let cluster: SimulatedCluster
    private let name: String
    private let process: UInt64
    private let clock: ProcessClock

    init(cluster: SimulatedCluster, name: String, process: UInt64, clock: ProcessClock) {
        self.cluster = cluster
        self.name = name
        self.process = process
        self.clock = clock
    }

    var now: MonotonicTime { MonotonicTime(milliseconds: clock.steady(cluster.now)) }
    var wall: WallTime { WallTime(milliseconds: cluster.wall(name)) }

    var replicaObserver: (any ReplicaObserver)? { cluster.checkers == nil ? nil : self }

    func willBeginView(shard: Int, logStart: UInt64, after last: Version, values: [ObservedRecord]) {
        cluster.checkers?[shard].willBeginView(logStart: logStart, after: last, values: values, on: name)
    }

    func didAppend(_ entry: ObservedEntry, shard: Int) {
        cluster.checkers?.didAppend(entry, of: shard, by: process)
    }

    /// Runs `body` when the process is awake, if it still lives.
    private func then(_ body: @escaping () -> Void) {
        cluster.living(process)?.whenAwake(body)
    }

    func after(milliseconds: UInt64, _ body: @escaping @Sendable () -> Void) {
        cluster.after(milliseconds) { self.then(body) }
    }

    func send<Request: RequestMessage>(
        _ request: Request,
        to node: String,
        timeoutMilliseconds: UInt32,
        _ completion: @escaping @Sendable (Result<Request.Response, RPCError>) -> Void
    ) {
        guard let asker = cluster.living(process) else { return }
        let address = asker.dialled[node]
        send(request, from: asker, to: node, at: address, timeoutMilliseconds: timeoutMilliseconds, completion)
    }

    func send<Request: RequestMessage>(
        _ request: Request,
        to node: String,
        at address: NodeAddress,
        timeoutMilliseconds: UInt32,
        _ completion: @escaping @Sendable (Result<Request.Response, RPCError>) -> Void
    ) {
        guard let asker = cluster.living(process) else { return }
        send(request, from: asker, to: node, at: address, timeoutMilliseconds: timeoutMilliseconds, completion)
    }

    /// - Parameter address: nil if no node ever moves.
    private func send<Request: RequestMessage>(
        _ request: Request,
        from asker: SimulatedProcess,
        to node: String,
        at address: NodeAddress?,
        timeoutMilliseconds: UInt32,
        _ completion: @escaping @Sendable (Result<Request.Response, RPCError>) -> Void
    ) {
        if let address, address != cluster.address(of: node) {
            cluster.checkers?.ledger.noteLoss(on: Link(name, node))
            let error = RPCError(.unavailable, "\(address) refuses the connection", reason: .refused)
            return after(milliseconds: 2) { completion(.failure(error)) }
        }
        let timeout = UInt64(timeoutMilliseconds)
        let isBlindCopy = Request.method == .getShardContents && cluster.isBlind(asker, or: node)
        cluster.send(request, from: name, as: asker, to: node, timeoutMilliseconds: timeout) {
            [sent = cluster.now] result in
            self.then {
                if Request.method == .getShardContents, let page = try? result.get() as? GetShardContentsResponse {
                    self.cluster.note(page, after: self.cluster.now - sent, isBlind: isBlindCopy)
                }
                if Request.method == .getShardContents { self.cluster.onMoment?(.page, self.name) }
                if Request.method == .getPositions { self.cluster.onMoment?(.recoveryReport, node) }
                if Request.method == .heartbeat, case .success = result {
                    self.cluster.checkers?.clocks.noteAnswer(of: node, to: self.process, after: self.cluster.now - sent)
                }
                completion(result)
                if Request.method == .heartbeat { self.cluster.checkers?.checkLeases() }
                self.cluster.living(self.process)?.planPasses()
            }
        }
    }

    func replace(
        _ changes: [RegistryChange],
        _ completion: @escaping @Sendable (Result<[RegistryOutcome], RegistryError>) -> Void
    ) {
        let cluster = cluster
        cluster.after(delay()) { [self] in
            if cluster.registry.isAway(for: name, process) {
                let error = RegistryError(.unavailable, "the registry can't be reached")
                return cluster.after(delay()) { self.then { completion(.failure(error)) } }
            }
            let outcomes = cluster.replace(changes, by: process)
            if cluster.registry.failsAtNextChange {
                cluster.log("the registry is away")
                (cluster.registry.failsAtNextChange, cluster.registry.cutOff) = (false, nil)
            }
            let isLost = cluster.noise["registry", name].chance(cluster.registry.lossProbability)
            if isLost || cluster.registry.isAway(for: name, process) {
                let error = RegistryError(.unavailable, "the answer is lost", isInDoubt: true)
                // The call times out, or its connection breaks.
                let isBroken = cluster.checkers != nil && cluster.noise["registry", name].chance(0.5)
                return cluster.after(isBroken ? delay() : 1000) { self.then { completion(.failure(error)) } }
            }
            cluster.after(delay()) { self.then { completion(.success(outcomes)) } }
        }
    }

    func readRegistry(_ completion: @escaping @Sendable ([RegistryEntry]) -> Void) {
        let cluster = cluster
        cluster.after(delay()) { [self] in
            if cluster.registry.isAway(for: name, process) { return }
            let entries = cluster.registry.table.entries(since: 0)
            cluster.after(delay()) { self.then { completion(entries) } }
        }
    }

    func inspectRegistry(_ completion: @escaping @Sendable (Result<[RegistryEntry], RegistryError>) -> Void) {
        let cluster = cluster
        cluster.after(delay()) { [self] in
            let result: Result<[RegistryEntry], RegistryError> =
                cluster.registry.isUnreachable(from: name)
                ? .failure(RegistryError(.unavailable, "it can't be reached")) : .success(cluster.registry.foundEntries)
            cluster.after(delay()) { self.then { completion(result) } }
        }
    }

    func installRegistry(
        _ entries: [RegistryEntry],
        generation: UInt64,
        _ completion: @escaping @Sendable (RegistryError?) -> Void
    ) {
        let cluster = cluster
        cluster.after(delay()) { [self] in
            let error =
                cluster.registry.isUnreachable(from: name) || cluster.registry.lost != nil
                ? RegistryError(.unavailable, "it can't be reached") : cluster.install(entries, generation: generation)
            cluster.after(delay()) { self.then { completion(error) } }
        }
    }

    func administer<Request: AdminRequest>(
        _ request: Request,
        planner: PlannerDriver,
        onChange: @escaping ChangeObserver,
        _ completion: @escaping @Sendable (Result<Request.Response, RPCError>) -> Void
    ) {
        guard let server = cluster.living(process) else { return }
        SimulatedTask(on: name, as: server, in: cluster) { task in
            let service = AdminService(RegistryConnection(task), clock: task, onChange: onChange) {
                let observation = planner.observation
                let statuses: [GetStatusResponse]? = await task.wait { resume in
                    nonisolated(unsafe) let resume = resume
                    planner.survey(observation.conditions) { resume($0) }
                }
                return (statuses ?? [], observation)
            }
            let result: Result<Request.Response, RPCError>
            do throws(RPCError) { result = .success(try await service.call(request)) } catch {
                result = .failure(error)
            }
            if !task.isCancelled { completion(result) }
        }
    }

    func findEnded(_ processes: [UInt64], _ completion: @escaping @Sendable (Set<UInt64>) -> Void) {
        let ended = cluster.findEnded(processes)
        cluster.after(1) { self.then { completion(ended) } }
    }

    private func delay() -> UInt64 { cluster.registryDelay(for: name) }
}
