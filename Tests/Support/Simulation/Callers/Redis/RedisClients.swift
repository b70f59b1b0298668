internal import KVAdmin
internal import KVHistory
internal import KVShardMap

/// What the callers of the Redis port share: their way to connect, and what they have found wrong.
final class RedisClients {
    let scenario: Scenario
    let cluster: SimulatedCluster
    /// The callers' own databases are sharded.
    let isSharded: Bool
    /// A node or a database has had a memory limit.
    var mayLackMemory: Bool
    /// How many pipelines wait for their replies.
    var openCalls = 0
    private(set) var doubts: [CallHistory.Doubt] = []
    /// These count only if no value may expire early.
    private(set) var deadlineDoubts: [CallHistory.Doubt] = []
    private var connections: [RedisConnection] = []

    init(_ scenario: Scenario, _ cluster: SimulatedCluster) {
        self.scenario = scenario
        self.cluster = cluster
        isSharded = cluster.random.chance(0.3) && scenario.shardCount <= 20
        mayLackMemory = scenario.mayLackMemory
    }

    /// The stream of the current round.
    var random: SeededRandom {
        get { cluster.random }
        set { cluster.random = newValue }
    }

    /// The history is over. What waits in a connection refers to the callers, and would keep them in memory.
    func forget() { for connection in connections { connection.forget() } }

    /// Connects to a node, or to any, with either version of the protocol.
    func connect(
        database: Int,
        token: SimulatedToken? = .application,
        to node: String? = nil,
        isForCluster: Bool = false
    ) -> RedisConnection {
        var handshake: [[String]] = []
        if let token {
            let hello = ["HELLO", "3", "AUTH", "default", token.rawValue, "SETNAME", "caller"]
            handshake = [random.chance(0.5) ? hello : ["AUTH", token.rawValue], ["SELECT", "\(database)"]]
        }
        let node = node ?? scenario.nodes.randomElement(using: &random)!
        connections.append(
            RedisConnection(
                self,
                number: 1 << 61 + UInt64(connections.count),
                to: node,
                isForCluster: isForCluster,
                handshake: handshake
            )
        )
        return connections[connections.count - 1]
    }

    /// Returns one caller's pool. That keeps its connection while it is open, and sometimes moves to another node.
    /// - Parameter usesBothPorts: whether some connections go to the Cluster port, which no simulated node announces.
    func makePool(database: Int, usesBothPorts: Bool = false) -> () -> RedisConnection {
        var current: RedisConnection?
        var count = 0
        return { [unowned self] in
            if !random.chance(0.05), let current, current.isOpen { return current }
            current?.close()
            count += 1
            let isForCluster = usesBothPorts && count.isMultiple(of: 2)
            let next = cluster.steps.aside { connect(database: database, isForCluster: isForCluster) }
            current = next
            return next
        }
    }

    /// Lets time pass until a pipeline has its replies.
    func call(_ commands: [[String]], on connection: RedisConnection) -> [RedisReply] {
        var replies: [RedisReply]?
        connection.send(commands) { replies = $0 }
        _ = cluster.run(atMost: 10_000) { replies != nil }
        return replies ?? commands.map { _ in .lost }
    }

    /// Runs an operator's command on which the callers depend. It may fail.
    @discardableResult
    func operate(_ title: String, _ body: @escaping (Admin, SimulatedSession) async throws -> Void) -> SimulatedTask {
        SimulatedTask(on: SimulatedConsole.machine, in: cluster) { [cluster] task in
            guard !task.isCancelled, let map = cluster.map else { return }
            let nodes = ConsoleConnections(task, chosenNode: nil, onRecovery: nil)
            do {
                try await body(Admin(nodes: nodes, service: nil) { _ in }, SimulatedSession(nodes, map: map))
                cluster.log("\(title): done")
            } catch { cluster.log("\(title) fails: \(error)") }
        }
    }

    var hasRightClocks: Bool { cluster.checkers?.ledger.wrongClocks.isEmpty == true }

    func count(_ promise: Promise) { cluster.checkers?.verdict.count(promise) }

    /// Something is wrong that no fault explains.
    func fail(_ text: String) { cluster.checkers?.verdict.report(.wrongAnswer, text) }

    /// Something is wrong, unless a shard has lost writes since that instant. The shards of a sharded database may each
    /// lose a different part.
    func doubt(_ text: String, since begin: UInt64, needsOlderRecords: Bool = false, needsDeadlines: Bool = false) {
        cluster.log("in doubt: \(text)")
        let doubt = CallHistory.Doubt(
            text,
            Span(begin, cluster.instant()),
            needsOlderRecords: needsOlderRecords && !isSharded
        )
        if needsDeadlines { deadlineDoubts.append(doubt) } else { doubts.append(doubt) }
    }
}
