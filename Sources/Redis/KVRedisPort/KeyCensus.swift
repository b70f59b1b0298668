internal import KVRedisCommands
internal import KVWire

/// Adds up the counters that each shard keeps of each database's keys. A Run without commands reads them, if its caller
/// may read the whole database.
final class KeyCensus {
    struct Count {
        var keys = 0
        var expiring = 0
    }

    /// Clients send INFO when they connect, so it must not wait through the failover of a shard that they do not use.
    private static let timeoutMilliseconds: UInt32 = 500
    private static let mayNotCount = ErrorReply("NOPERM DBSIZE needs a token that may read all keys of the database")

    private let client: Client
    /// A database's count is nil if one of its shards has not answered.
    private var counts = [Count?](repeating: Count(), count: RedisPartition.databaseCount)
    private var pendingCount = 0

    init(_ client: Client) { self.client = client }

    /// Calls `completion` with the count of each database. It is 0 if the database is unavailable or forbidden.
    func count(_ completion: @escaping ([Count]) -> Void) {
        for database in counts.indices { ask(about: database, completion) }
    }

    /// Executes DBSIZE. Unlike INFO, it waits for every shard, and fails if one does not answer.
    static func replyWithSize(of database: Database) {
        let client = database.client
        var total: Int? = 0
        database.learnLayout {
            database.forEach(client.port.layouts.partitionOfEachShard(of: database.number, client.port.host)) {
                partition,
                done in
                database.send(request(for: partition), resend: { replyWithSize(of: database) }) { response in
                    total = response.value.withUnsafeBytes(Count.init).flatMap { count in total.map { $0 + count.keys }
                    }
                    done()
                }
            } then: {
                guard let total else { return client.fail(mayNotCount) }
                client.reply.integer(client.port.listedSlots.share(of: total))
            }
        }
    }

    private static func request(for partition: RedisPartition) -> RunRequest {
        var request = RunRequest(database: partition.database, readOnly: true)
        request.partition = partition.number
        return request
    }

    private func ask(about database: Int, _ completion: @escaping ([Count]) -> Void) {
        let layouts = client.port.layouts
        for partition in layouts.partitionOfEachShard(of: database, client.port.host) {
            let request = Self.request(for: partition)
            pendingCount += 1
            client.calls.send(request, timeoutMilliseconds: Self.timeoutMilliseconds) { [self] result in
                switch result {
                case .success(let response): add(response.value, to: database)
                case .failure(let error) where error.reason == .shardedDatabase && !partition.isSharded:
                    layouts.markSharded(database)
                    ask(about: database, completion)
                case .failure: counts[database] = nil
                }
                pendingCount -= 1
                if pendingCount == 0 { completion(counts.map { $0 ?? Count() }) }
            }
        }
    }

    private func add(_ replies: [UInt8], to database: Int) {
        guard let count = replies.withUnsafeBytes(Count.init) else { return }
        counts[database]?.keys += count.keys
        counts[database]?.expiring += count.expiring
    }
}

extension KeyCensus.Count {
    /// Reads the replies of one shard. There are none if the caller may not read the whole database.
    fileprivate init?(_ replies: Bytes) {
        var reader = ReplyReader(replies)
        guard case .integer(let keys) = reader.next(), case .integer(let expiring) = reader.next() else { return nil }
        self.init(keys: keys, expiring: expiring)
    }
}
