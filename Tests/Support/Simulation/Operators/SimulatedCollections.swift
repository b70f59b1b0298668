internal import KVBackup
internal import KVDiskLog
internal import KVHistory
internal import KVOperations
internal import KVShardMap
internal import KVWire
internal import ShardKV

/// Redis keys for a backup, of which most are large collections. They are restored into their own database, or into
/// another one. Either may be sharded.
final class SimulatedCollections {
    private struct Key {
        let name: String
        let fill: String
        let spoil: String
        /// Commands whose replies show the whole value, whatever its form.
        let reads: [String]
    }

    private static let names = (1...9).map { "m\($0)" }.joined(separator: " ")
    private static let pairs = (1...9).map { "\($0 % 4).5 m\($0)" }.joined(separator: " ")
    /// `K` stands for the key.
    private static let allKeys = [
        Key(name: "list", fill: "RPUSH K \(pairs)", spoil: "LPOP K", reads: ["LRANGE K 0 -1"]),
        Key(name: "set", fill: "SADD K \(names)", spoil: "SADD K x", reads: ["SCARD K", "SMISMEMBER K \(names)"]),
        Key(
            name: "hash",
            fill: "HSET K \(names) \(names)",
            spoil: "HSET K x 1",
            reads: ["HLEN K", "HMGET K \(names)"]
        ),
        Key(name: "zset", fill: "ZADD K \(pairs)", spoil: "ZINCRBY K 1 m1", reads: ["ZRANGE K 0 -1 WITHSCORES"]),
        Key(name: "small", fill: "SADD K m1", spoil: "SADD K x", reads: ["SCARD K", "SISMEMBER K m1"]),
        Key(name: "string", fill: "SET K m1", spoil: "APPEND K x", reads: ["GET K"]),
    ]
    private static let source = 6
    private static let otherDatabase = 7

    private let session: SimulatedSession
    private var random: SeededRandom
    private let keys: [Key]
    private var sharded: Set<Int> = []
    private var expected: [String: [String]] = [:]

    init(_ session: SimulatedSession, seed: UInt64) {
        self.session = session
        random = SeededRandom(seed: seed)
        keys = Array(Self.allKeys.shuffled(using: &random).prefix(3))
    }

    func write() async throws {
        try await chooseLayout(of: Self.source)
        for key in keys {
            _ = try await run([key.fill] + (random.chance(0.3) ? ["EXPIRE K 100000000"] : []), key, in: Self.source)
            expected[key.name] = try await read(key, in: Self.source)
        }
    }

    /// Shards the database with its keys.
    /// - Returns: what is wrong with them afterwards.
    func shardInPlace() async throws -> String? {
        try await session.shard(Self.source)
        sharded.insert(Self.source)
        for key in keys {
            let found = try await read(key, in: Self.source)
            if found != expected[key.name] { return "after sharding, a \(key.name) has \(found)" }
        }
        return nil
    }

    /// - Returns: what is wrong with the restored keys, unless a shard has lost writes or days have passed.
    func restore(from disk: any Disk, _ transfer: Transfer) async throws -> String? {
        let target = random.chance(0.5) ? Self.source : Self.otherDatabase
        let keepsNewer = random.chance(0.3)
        if target != Self.source { try await chooseLayout(of: target) }
        for key in keys where target == Self.source {
            let isDeleted = random.chance(0.5)
            _ = try await run([isDeleted ? "DEL K" : key.spoil], key, in: target)
            if keepsNewer, !isDeleted { expected[key.name] = try await read(key, in: target) }
        }
        let archive = try SurveyedArchive(disk, selecting: KeySelection(inDatabases: [Self.source]))
        let restore = Restore(
            archive,
            into: session,
            rule: keepsNewer ? .ifOlder : .overwrite,
            database: target == Self.source ? nil : target
        )
        _ = try await restore.run(transfer)
        for key in keys {
            let found = try await read(key, in: target)
            if found != expected[key.name] {
                return "a restored \(key.name) has \(found), and not \(expected[key.name]!)"
            }
        }
        return nil
    }

    private func chooseLayout(of database: Int) async throws {
        guard random.chance(0.4) else { return }
        try await session.shard(database)
        sharded.insert(database)
    }

    /// Returns the value, and roughly its time to live.
    private func read(_ key: Key, in database: Int) async throws -> [String] {
        let words = try await run(key.reads + ["TTL K"], key, in: database, readOnly: true)
        let seconds = Int(words[words.count - 1]) ?? 0
        return words.dropLast() + [abs(seconds - 100_000_000) < 1000 ? "three years" : "\(seconds)"]
    }

    private func run(_ lines: [String], _ key: Key, in database: Int, readOnly: Bool = false) async throws -> [String] {
        let name = "{\(key.name)}"
        let commands = lines.map { $0.asCommand.map { ($0 == "K" ? name : $0).latin1 } }
        let place = RedisKey(name.latin1, database: database, isSharded: sharded.contains(database))
        let words = try await place.run(commands, readOnly: readOnly) { request throws(ShardKVError) in
            try await session.write(request, timeout: session.timeouts.plain)
        }
        return words.map { String(decoding: $0, as: UTF8.self) }
    }
}
