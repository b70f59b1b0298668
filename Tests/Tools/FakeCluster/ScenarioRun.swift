import Glibc
import KVCore
import KVShardMap
import KVWire
import NIOCore
import NIOPosix
import Synchronization

/// Plays a scenario to a client and checks what it did.
struct ScenarioRun {
    /// How long a client may take for one command.
    private static let replyLimitMilliseconds: Int32 = 60_000

    struct Verdict {
        /// The line in the scenario's file. 0 = none.
        let lineNumber: Int
        let text: String
        /// The violation, or nil if the expectation was met.
        let fault: String?
    }

    struct Play {
        let verdicts: [Verdict]
        /// The longest delay of the player or the client, as `HoldUpWatch` measures it.
        let holdUpMilliseconds: UInt64
        /// How many earlier plays failed while they were held up, and did not count.
        var repetitions = 0

        var hasFailed: Bool { verdicts.contains { $0.fault != nil } }
    }

    /// A command, and how things stood when its reply came.
    private struct Outcome {
        let command: Scenario.ClientCommand
        let number: Int
        let reply: [UInt8]?
        let store: FakeStore
        let clock: UInt64
    }

    private let scenario: Scenario
    private let cluster: FakeCluster
    private let servers: [FakeNodeServer]
    private let ports: [String: Int]
    private let mapPath: String
    private var map: ShardMap

    /// Starts the nodes and writes the shard map into `directory`.
    init(_ scenario: Scenario, directory: String) throws {
        self.scenario = scenario
        let promise = MultiThreadedEventLoopGroup.singleton.any().makePromise(of: FakeCluster.self)
        var ports: [String: Int] = [:]
        var servers: [FakeNodeServer] = []
        for node in scenario.nodes {
            let server = try FakeNodeServer.start(node, cluster: promise.futureResult)
            ports[node] = server.port
            if scenario.down.contains(node) { try server.stop() } else { servers.append(server) }
        }
        let listed = ports.filter { !scenario.unlisted.contains($0.key) }
        map = try Self.map(epoch: 1, listed, scenario.shards)
        cluster = FakeCluster(map, clockOffsetMilliseconds: scenario.clockOffsetMilliseconds, ports: ports)
        promise.succeed(cluster)
        (self.servers, self.ports) = (servers, ports)
        mapPath = directory + "/map.json"
        try writeMap()
    }

    mutating func play(to command: [String]) throws -> Play {
        defer {
            for server in servers { try? server.stop() }
            unlink(mapPath)
        }
        let client = try ClientProcess(command, environment: ["SHARDKV_SHARDMAP": mapPath])
        defer { client.stop() }
        let watch = HoldUpWatch(client: client.process) { [cluster] in cluster.state.withLock { $0.hasClient } }
        defer { _ = watch.stop() }
        var outcomes: [Outcome] = []
        for entry in scenario.entries {
            switch entry {
            case .rule(let rule): cluster.state.withLock { $0.rules.append((rule: rule, uses: [:])) }
            case .forget: cluster.state.withLock { $0.rules = [] }
            case .put(let key, let value): cluster.state.withLock { $0.store.put(key, value) }
            case .restart: cluster.state.withLock { $0.store.restart(clock: clock) }
            case .remap(let shard, let members):
                try remap(shard, members)
            case .serve(let view): cluster.serve(view)
            case .pause(let milliseconds): usleep(milliseconds * 1000)
            case .command(let command): outcomes.append(run(command, by: client))
            }
        }
        // Only now, because a request may arrive after the reply to its command.
        let verdicts =
            outcomes.flatMap { evaluate($0) }
            + cluster.state.withLock { state in
                state.violations.map { Verdict(lineNumber: 0, text: "the protocol", fault: $0) }
            }
        return Play(verdicts: verdicts, holdUpMilliseconds: watch.stop())
    }

    private func run(_ command: Scenario.ClientCommand, by client: ClientProcess) -> Outcome {
        cluster.state.withLock { state in
            state.commands.begin(command.line)
            state.first = nil
        }
        client.send(line: command.line)
        let reply = client.reply(withinMilliseconds: Self.replyLimitMilliseconds)
        let (number, store) = cluster.state.withLock { ($0.commands.current, $0.store) }
        return Outcome(command: command, number: number, reply: reply, store: store, clock: clock)
    }

    private func evaluate(_ outcome: Outcome) -> [Verdict] {
        let requests = cluster.state.withLock { $0.requests }.filter { $0.command == outcome.number }
        let checker = ExpectationChecker(
            reply: outcome.reply,
            requests: requests,
            store: outcome.store,
            clock: outcome.clock
        )
        return outcome.command.expectations.map { expectation in
            Verdict(
                lineNumber: expectation.lineNumber,
                text: expectation.text,
                fault: checker.fault(expectation.check)
            )
        }
    }

    /// The nodes' clock now.
    private var clock: UInt64 { cluster.clock(MachineTime.wall) }

    private mutating func remap(_ shard: Int, _ members: [String]) throws {
        let epoch = (map.epoch ?? 0) + 1
        let shards = map.shards.map { $0 == shard ? members : map.members(of: $0) }
        let listed = ports.filter { map.nodes[$0.key] != nil || members.contains($0.key) }
        map = try Self.map(epoch: epoch, listed, shards)
        try writeMap()
        cluster.serve(shard, members)
    }

    private static func map(epoch: UInt64, _ ports: [String: Int], _ shards: [[String]]) throws -> ShardMap {
        try ShardMap(
            epoch: epoch,
            numShards: shards.count,
            nodes: ports.mapValues { NodeAddress(host: "127.0.0.1", port: $0) },
            members: Dictionary(uniqueKeysWithValues: shards.enumerated().map { ($0.offset + 1, $0.element) })
        )
    }

    /// In one step, so that no client reads half a map.
    private func writeMap() throws {
        let next = mapPath + ".next"
        guard let file = fopen(next, "w"), fputs(map.json(), file) >= 0, fclose(file) == 0, rename(next, mapPath) == 0
        else { throw FakeClusterError("cannot write \(mapPath): \(String(cString: strerror(errno)))") }
    }
}
