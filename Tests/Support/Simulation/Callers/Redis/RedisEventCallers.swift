internal import KVHistory
internal import KVShardMap

/// A writer that takes each key through the commands of one type, and a subscriber of the keys' events. The subscriber
/// must hear exactly the events of Redis, in their order, or be disconnected before a gap.
final class RedisEventCallers {
    private typealias Event = (key: String, name: String)

    /// What one connection must hear, and has heard.
    private final class Subscription {
        let connection: RedisConnection
        let begin: UInt64
        var expected: [Event] = []
        var heard: [Event] = []

        init(_ connection: RedisConnection, begin: UInt64) {
            self.connection = connection
            self.begin = begin
        }

        /// Leaves out the keys that have had a command in doubt, or a refused one.
        var heardOfKnownKeys: [Event] { heard.filter { event in expected.contains { $0.key == event.key } } }
    }

    static let database = 4
    /// Commands with their events. `K` stands for the key, and `L` for a second one.
    private static let lives: [[(command: String, events: String)]] = [
        [
            ("SET K 1", "set"), ("SETNX K 2", ""), ("INCR K", "incrby"), ("INCRBYFLOAT K 1", "incrbyfloat"),
            ("APPEND K 1", "append"), ("SETRANGE K 0 1", "setrange"), ("GETDEL K", "del"), ("DEL K", ""),
        ],
        [
            ("SET K 1 EX 100000000", "set expire"), ("PERSIST K", "persist"), ("PERSIST K", ""),
            ("EXPIRE K 100000000", "expire"), ("RENAME K L", "rename_from L:rename_to"), ("EXPIRE L 0", "L:del"),
        ],
        [
            ("RPUSH K a b c d e f", "rpush"), ("LPUSH K g", "lpush"), ("LINSERT K AFTER a h", "linsert"),
            ("LSET K 0 i", "lset"), ("LREM K 0 j", ""), ("LREM K 0 a", "lrem"), ("LTRIM K 1 -1", "ltrim"),
            ("RPOP K", "rpop"), ("LPOP K 9", "lpop del"),
        ],
        [
            ("HSET K a 1 b 2 c 3", "hset"), ("HINCRBY K a 1", "hincrby"), ("HINCRBYFLOAT K a 1", "hincrbyfloat"),
            ("HDEL K d", ""), ("HDEL K a b c", "hdel del"),
        ],
        [
            ("SADD K a b c d", "sadd"), ("SADD K a", ""), ("SMOVE K L a", "srem L:sadd"),
            ("SUNIONSTORE L K", "L:sunionstore"), ("SDIFFSTORE L K K", "L:del"), ("SPOP K 9", "spop del"),
        ],
        [
            ("ZADD K 1 a 2 b 3 c 4 d 5 e", "zadd"), ("ZADD K 1 a", ""), ("ZINCRBY K 0.5 a", "zincr"),
            ("ZINTERSTORE K 1 K", "zinterstore"), ("ZREM K a", "zrem"), ("ZPOPMIN K", "zpopmin"),
            ("ZPOPMAX K", "zpopmax"), ("ZREMRANGEBYSCORE K 3 3", "zremrangebyscore"),
            ("ZREMRANGEBYRANK K 0 -1", "zremrangebyrank del"),
        ],
    ]

    private let clients: RedisClients
    private let writer: () -> RedisConnection
    private var subscriptions: [Subscription] = []
    private var keyCount = 0

    private var cluster: SimulatedCluster { clients.cluster }

    init(_ clients: RedisClients) {
        self.clients = clients
        writer = clients.makePool(database: Self.database)
    }

    func round(_ done: @escaping () -> Void) {
        guard let subscription = subscriptions.last, subscription.connection.isOpen else { return subscribe(done) }
        keyCount += 1
        // One hash slot keeps the events of a sharded database in order.
        let keys = ["K": "{e}k\(keyCount)", "L": "{e}l\(keyCount)"]
        let life = Self.lives.randomElement(using: &clients.random)!
        var commands = life.map { $0.command.asCommand.map { keys[$0] ?? $0 } }
        // The port answers ECHO itself, so the commands after it are in another Run.
        commands.insert(["ECHO", "pause"], at: clients.random.number(1...commands.count))
        writer().send(commands) { [self] replies in
            cluster.after(UInt64(clients.random.number(0...1000)), done)
            for reply in replies {
                if case .error = reply { return }
                if reply == .lost { return }
            }
            subscription.expected += life.flatMap(\.events.asCommand).map {
                $0.hasPrefix("L:") ? (keys["L"]!, String($0.dropFirst(2))) : (keys["K"]!, $0)
            }
        }
    }

    private func subscribe(_ done: @escaping () -> Void) {
        let new = Subscription(clients.connect(database: Self.database), begin: cluster.instant())
        subscriptions.append(new)
        let isByKey = clients.random.chance(0.5)
        let start = "__key\(isByKey ? "space" : "event")@\(Self.database)__:"
        new.connection.onMessage = { channel, text in
            let subject = String(channel.dropFirst(start.count))
            new.heard.append(isByKey ? (subject, text) : (text, subject))
        }
        new.connection.send([["PSUBSCRIBE", start + "*"]]) { replies in
            if replies[0].elements.count != 3 { new.connection.close() }
            done()
        }
    }

    /// All replicas serve again. A subscriber that is still connected must have heard all events.
    func finish() {
        for subscription in subscriptions {
            let (connection, expected) = (subscription.connection, subscription.expected)
            _ = cluster.run(atMost: 15_000) {
                !connection.isOpen || subscription.heardOfKnownKeys.count >= expected.count
            }
            let heard = subscription.heardOfKnownKeys
            cluster.checkers?.verdict.count(.messages, times: heard.count)
            if heard.elementsEqual(expected, by: ==) { continue }
            // Only an answer shows that the connection has lost no packet.
            if expected.starts(with: heard, by: ==),
                clients.call([["PING"]], on: connection) == [.lost] || !connection.isOpen
            {
                continue
            }
            clients.doubt(
                "a subscriber hears \(heard), and not \(expected)",
                since: subscription.begin,
                needsDeadlines: true
            )
        }
    }
}
