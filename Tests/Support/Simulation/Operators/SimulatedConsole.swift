internal import KVAdmin
internal import KVHistory
internal import KVMembership
internal import KVMetadata
internal import KVShardMap
internal import KVStatus
internal import KVWire

/// The operator's machine, on which commands run KVAdmin's procedures. It reaches all nodes, whatever separates those.
final class SimulatedConsole {
    static let machine = "console"

    private let schedule: FaultSchedule
    private var commands: [SimulatedTask] = []
    /// Is told when a node has carried out a request to give up a node or disks, even if its answer is lost.
    var onRecovery: ((RecoverRequest, RecoverResponse, _ beganAfterFaults: Bool) -> Void)?

    init(_ schedule: FaultSchedule) { self.schedule = schedule }

    /// Starts a command. The operator interrupts it after 30 leases.
    /// - Parameters:
    ///   - node: the only node that gets its requests, as with `--node`.
    ///   - mayUseRegistry: whether the command sometimes has `--registry`, and so answers its own requests.
    @discardableResult
    func run(
        _ title: String,
        node: String? = nil,
        mayUseRegistry: Bool = false,
        _ body: @escaping (Admin, ConsoleConnections) async throws -> Void
    ) -> SimulatedTask {
        let cluster = schedule.cluster
        let hasRegistry = mayUseRegistry && schedule.random.chance(0.4)
        cluster.log("$ \(title)\(hasRegistry ? " --registry" : "")")
        let beganAfterFaults = schedule.isStopped
        let command = SimulatedTask(on: Self.machine, in: cluster) { [self] task in
            if task.isCancelled { return }
            let nodes = ConsoleConnections(task, chosenNode: node) { [onRecovery] in
                onRecovery?($0, $1, beganAfterFaults)
            }
            let service = hasRegistry ? AdminService(RegistryConnection(task), clock: task) : nil
            do {
                try await body(Admin(nodes: nodes, service: service) { cluster.log("\(title): \($0)") }, nodes)
                cluster.log("\(title): done")
            } catch { cluster.log("\(title) fails: \(error)") }
        }
        commands = commands.filter { !$0.isFinished } + [command]
        cluster.after(30 * cluster.times.lease, command.cancel)
        return command
    }

    func interruptAll() { for command in commands { command.cancel() } }
}

/// One command's connections to the nodes, on which it has all permissions.
final class ConsoleConnections: NodeAccess, AddressAccess, RequestSender, @unchecked Sendable {
    let task: SimulatedTask
    let chosenNode: String?
    private let onRecovery: ((RecoverRequest, RecoverResponse) -> Void)?
    /// The operator has yet to confirm the command, so it may only show what it would do.
    private var isPreview = false
    /// Whether the next snapshot with several records fails after its first page.
    var interruptsSnapshot = false
    /// Whether each page of a snapshot has one record, so that many writes come between them.
    var hasTinyPages = false

    private var cluster: SimulatedCluster { task.cluster }
    var clock: any TaskClock { task }
    var timeout: Duration? { .milliseconds(12 * cluster.times.lease) }
    /// The timeout of a call that a healthy node answers at once.
    var shortMilliseconds: UInt32 { UInt32(2 * cluster.times.lease) }

    init(_ task: SimulatedTask, chosenNode: String?, onRecovery: ((RecoverRequest, RecoverResponse) -> Void)?) {
        self.task = task
        self.chosenNode = chosenNode
        self.onRecovery = onRecovery
    }

    /// Runs the part of a command that precedes the operator's confirmation.
    func preview<Value, Failure>(_ body: () async throws(Failure) -> Value) async throws(Failure) -> Value {
        isPreview = true
        defer { isPreview = false }
        return try await body()
    }

    func status(of nodes: [String]?) async throws(AdminFailure) -> ClusterStatus {
        guard let map = cluster.map else { throw AdminFailure("there is no shard map") }
        let status = await ClusterStatus.gather(from: nodes ?? map.nodeNames, of: map, clock: task) { [self] name in
            do throws(RPCError) {
                let status = try await send(GetStatusRequest(), to: name, timeoutMilliseconds: shortMilliseconds)
                return ClusterStatus.Node(name: name, address: name, answer: .success(status))
            } catch { return ClusterStatus.Node(name: name, address: name, answer: .failure(.init(error.message))) }
        }
        if task.isCancelled { throw AdminFailure("the command is interrupted") }
        return status
    }

    func send<Request: RequestMessage>(_ request: Request, to node: String, timeout: Duration)
        async throws(AdminFailure) -> Request.Response
    {
        do throws(RPCError) {
            return try await send(request, to: node, timeoutMilliseconds: UInt32(timeout / .milliseconds(1)))
        } catch { throw AdminFailure(error) }
    }

    func sendToAny<Request: RequestMessage>(_ request: Request) async throws(AdminFailure) -> Request.Response {
        var failure = AdminFailure("no node answers", isTransient: !task.isCancelled)
        let all = cluster.map?.nodeNames.shuffled(using: &cluster.noise["console", ""]) ?? []
        let names = chosenNode.map { [$0] } ?? all
        for name in names where cluster.processes[name]?.isHung == false {
            do throws(AdminFailure) { return try await send(request, to: name, timeout: timeout!) } catch {
                guard error.isTransient else { throw error }
                failure = error
            }
        }
        throw failure
    }

    func send<Request: RequestMessage>(_ request: Request, to node: String, timeoutMilliseconds: UInt32)
        async throws(RPCError) -> Request.Response
    {
        if isPreview,
            (request as? RecoverRequest)?.isConfirmed ?? (request as? RebuildRegistryRequest)?.isConfirmed ?? false
        {
            cluster.checkers?.verdict.report(.wrongCommand, "a preview sends \(request)")
        }
        let result: Result<Request.Response, RPCError>? = await task.wait { resume in
            let timeout = UInt64(timeoutMilliseconds)
            cluster.after(timeout) { resume(.failure(RPCError(.deadlineExceeded, "no answer from \(node)"))) }
            let delay = UInt64(cluster.noise["console", node].number(0...1))
            cluster.after(delay) { self.deliver(request, to: node, timeout, resume) }
        }
        guard let result else { throw RPCError(.cancelled, "the command is interrupted") }
        return try result.get()
    }

    var namedAddresses: [NodeAddress] { cluster.processes.keys.sorted().map(cluster.address) }

    func greet(_ address: NodeAddress) async throws(AdminFailure) -> [NodeSearch.Server] {
        guard cluster.address(of: address.host) == address, let process = cluster.processes[address.host],
            !process.isHung
        else { throw AdminFailure("\(address) does not answer") }
        return [NodeSearch.Server(address: address, hello: cluster.hello(of: process))]
    }

    func send<Request: RequestMessage>(_ request: Request, to server: NodeSearch.Server, timeout: Duration)
        async throws(AdminFailure) -> Request.Response
    {
        try await send(request, to: server.hello.node, timeout: timeout)
    }

    private func deliver<Request: RequestMessage>(
        _ request: Request,
        to name: String,
        _ timeout: UInt64,
        _ done: @escaping (Result<Request.Response, RPCError>) -> Void
    ) {
        let lost = { done(.failure(RPCError(.unavailable, "no connection to \(name)"))) }
        guard let process = cluster.processes[name] else { return cluster.darkMachines.contains(name) ? () : lost() }
        let call = process.begin(lost)
        process.whenAwake { [self] in
            process.answer(request, connection: 1 << 62, from: cluster.identity, timeoutMilliseconds: timeout) {
                [self] result in
                if let request = request as? RecoverRequest, request.isConfirmed, request.acknowledgedView == 0,
                    let response = try? result.get() as? RecoverResponse, response.applies
                {
                    onRecovery?(request, response)
                }
                process.end(call)
                done(result)
            }
        }
    }
}
