internal import KVAdmin
internal import KVHistory
internal import KVMetadata
internal import KVShardMap

/// Checks in the healed cluster what the Redis port promises only without faults. A history has one of these probes.
final class RedisProbes {
    /// A probe has found something wrong.
    private struct Objection: Error {
        let text: String
        /// A command has failed, as it may under a fault.
        var isOutage = false
    }

    private let clients: RedisClients
    private var random: SeededRandom
    /// The nodes that have shards.
    private var nodes: [String] = []
    private var connections: [RedisConnection] = []
    private var subscriber: RedisConnection?

    private var cluster: SimulatedCluster { clients.cluster }

    init(_ clients: RedisClients) {
        self.clients = clients
        random = SeededRandom(seed: clients.random.next())
    }

    /// - Parameter emptyDatabase: one that has had keys under the faults, and has none now.
    func run(_ map: ShardMap, emptyDatabase: Int?) {
        nodes = map.nodeNames.filter { !map.shards(of: $0).isEmpty }
        let (begin, views) = (cluster.instant(), cluster.viewCount)
        defer { for connection in connections { connection.close() } }
        do throws(Objection) {
            switch random.number(1...5) {
            case 1: try findMasters()
            case 2: try countSubscribers()
            case 3: try chooseEvents()
            case 4 where !clients.mayLackMemory: if let emptyDatabase { try fill(emptyDatabase) }
            default: try waitInVain()
            }
        } catch {
            // A restore that was interrupted while it sharded a database blocks that for 30 s.
            let mayFail = !clients.hasRightClocks || clients.scenario.pauses[.backup] != nil
            if cluster.viewCount != views || error.isOutage && mayFail { return }
            // A tiny journal may drop even the newest event. The subscriber is then disconnected, as promised.
            if clients.scenario.thresholds.journalBytes != nil, subscriber?.isOpen == false { return }
            clients.doubt(error.text, since: begin)
        }
    }

    private func connect(database: Int) -> RedisConnection {
        connections.append(clients.connect(database: database, to: nodes.randomElement(using: &random)))
        return connections[connections.count - 1]
    }

    private func call(_ command: String, on connection: RedisConnection) throws(Objection) -> RedisReply {
        clients.count(.redis)
        let reply = clients.call([command.asCommand], on: connection)[0]
        guard reply.isInDoubt || reply.words == ["-TRYAGAIN"] else { return reply }
        throw Objection(text: "\(command) gives \(reply), though all is well", isOutage: true)
    }

    private func expect(_ command: String, _ expected: String, on connection: RedisConnection) throws(Objection) {
        let reply = try call(command, on: connection)
        if reply.words != expected.asCommand { throw Objection(text: "\(command) gives \(reply), and not \(expected)") }
    }

    /// Connects a subscriber. The function returns what it has heard, once that is so many messages, or late.
    private func listen() -> (RedisConnection, hear: (_ count: Int) -> [String]) {
        let connection = connect(database: 0)
        subscriber = connection
        var heard: [String] = []
        connection.onMessage = { heard.append("\($0) \($1)") }
        return (
            connection,
            { [cluster] count in
                _ = cluster.run(atMost: 3000) { heard.count >= count }
                cluster.run(milliseconds: 50)
                return heard.sorted()
            }
        )
    }

    // MARK: The probes

    private func findMasters() throws(Objection) {
        func members(of database: Int) -> [String] {
            cluster.views[cluster.shard(of: Array("{db\(database)}".utf8))]?.members.map(\.node) ?? []
        }
        // The nodes must have heard of the last view.
        cluster.run(milliseconds: cluster.registry.delayMilliseconds.upperBound)
        let database = random.number(0...15)
        let (connection, port) = (connect(database: database), SimulatedRedisHost.port)
        let own = members(of: database)
        try expect("SENTINEL GET-MASTER-ADDR-BY-NAME db\(database)", "\(own[0]) \(port)", on: connection)
        try expect("SENTINEL GET-MASTER-ADDR-BY-NAME other", "\(members(of: 0)[0]) \(port)", on: connection)
        try expect("SENTINEL REPLICAS db\(database)", "", on: connection)
        try expect("WAIT 1 0", ":\(own.count - 1)", on: connection)
        try expect("CLUSTER SLOTS", "-ERR", on: connection)
        let sentinels = try call("SENTINEL SENTINELS mymaster", on: connection).words
        if nodes.count(where: sentinels.contains) != nodes.count - 1 {
            throw Objection(text: "SENTINEL SENTINELS gives \(sentinels) of \(nodes)")
        }
    }

    /// PUBLISH counts the subscriptions at all nodes, from their confirmation until that of their end.
    private func countSubscribers() throws(Objection) {
        let publisher = connect(database: 13)
        let (subscriber, hear) = listen()
        try expect("SUBSCRIBE last.a", "subscribe last.a :1", on: subscriber)
        try expect("PUBLISH last.a 1", ":1", on: publisher)
        try expect("PSUBSCRIBE last.?", "psubscribe last.? :2", on: subscriber)
        try expect("SUBSCRIBE last.a", "subscribe last.a :2", on: subscriber)
        try expect("PUBLISH last.a 2", ":2", on: publisher)
        try expect("PUBLISH last.ab 3", ":0", on: publisher)
        _ = hear(3)
        try expect("UNSUBSCRIBE last.a", "unsubscribe last.a :1", on: subscriber)
        try expect("PUBLISH last.a 4", ":1", on: publisher)
        _ = hear(4)
        try random.chance(0.5)
            ? expect("RESET", "+RESET", on: subscriber)
            : expect("PUNSUBSCRIBE", "punsubscribe last.? :0", on: subscriber)
        try expect("PUBLISH last.a 5", ":0", on: publisher)
        let heard = hear(4)
        if heard != [1, 2, 2, 4].map({ "last.a \($0)" }) { throw Objection(text: "a subscriber hears \(heard)") }
    }

    /// CONFIG SET narrows the key events at all nodes.
    private func chooseEvents() throws(Objection) {
        let writer = connect(database: 13)
        let (subscriber, hear) = listen()
        try expect("CONFIG SET notify-keyspace-events El", "+OK", on: writer)
        try expect("CONFIG GET notify*", "notify-keyspace-events lE", on: connect(database: 13))
        try expect("CONFIG GET notify*", "notify-keyspace-events AKE", on: connect(database: 11))
        try expect("PSUBSCRIBE __key*@13__:*", "psubscribe __key*@13__:* :1", on: subscriber)
        try expect("SET string 1", "+OK", on: writer)
        try expect("RPUSH list 1", ":1", on: writer)
        let heard = hear(1)
        if heard != ["__keyevent@13__:rpush list"] { throw Objection(text: "a subscriber of lists hears \(heard)") }
    }

    /// A database takes keys up to its limit. Then it takes only writes that add nothing, and the others go on.
    private func fill(_ database: Int) throws(Objection) {
        let (limit, valueBytes) = (random.number(3000...8000), 500)
        var change = SettingsChange()
        change.databaseLimits[database] = limit
        clients.mayLackMemory = true
        var isInForce = false
        let command = clients.operate("redis limit \(database) \(limit)") { admin, _ in
            _ = try await admin.change(change)
            isInForce = true
        }
        _ = cluster.run(atMost: 10_000) { command.isFinished }
        guard isInForce else { throw Objection(text: "a limit cannot be set", isOutage: true) }
        let connection = connect(database: database)
        let value = String(repeating: "v", count: valueBytes)
        var count = 0
        while count <= limit / valueBytes, try call("SET {a}\(count) \(value)", on: connection) == .status("OK") {
            count += 1
        }
        // A key counts with its value and about 50 bytes. A sharded database also has its layout.
        guard ((limit - 200) / (valueBytes + 150)...limit / valueBytes).contains(count) else {
            throw Objection(text: "a database of \(limit) bytes takes \(count) values of \(valueBytes) bytes")
        }
        try expect("APPEND {a}0 \(value)\(value)", "-OOM", on: connection)
        try expect("SET {a}0 \(value.uppercased())", "+OK", on: connection)
        try expect("PUBLISH nobody \(value)", ":0", on: connection)
        try expect("SET unlimited \(value)", "+OK", on: connect(database: 13))
        try expect("DEL {a}0 {a}1", ":2", on: connection)
        // The members of a sharded database tell each other in their heartbeats whether it is full.
        if clients.isSharded { cluster.run(milliseconds: clients.scenario.leaseMilliseconds) }
        try expect("SET {a}0 \(value)", "+OK", on: connection)
    }

    /// BLPOP ends at its timeout.
    private func waitInVain() throws(Objection) {
        let (connection, began) = (connect(database: 13), cluster.now)
        try expect("BLPOP empty 0.1", "_", on: connection)
        if cluster.now > began + 1100 {
            throw Objection(text: "BLPOP for 0.1 s takes \(cluster.now - began) ms", isOutage: true)
        }
    }
}
