internal import KVRedis
internal import KVWire

/// Adds up the counters that each shard keeps of each database's keys. A Run without commands reads them, if its caller
/// may read the whole database.
final class KeyCensus {
    typealias Count = (keys: Int, expiring: Int)

    /// Clients send INFO when they connect, so it must not wait through the failover of a shard that they do not use.
    private static let timeoutMilliseconds: UInt32 = 500

    private let client: Client
    /// A database's count is nil if one of its shards has not answered.
    private var counts = [Count?](repeating: (0, 0), count: RedisPartition.databaseCount)
    private var pendingCount = 0

    init(_ client: Client) { self.client = client }

    /// Calls `completion` with the count of each database. It is 0 if the database is unavailable or forbidden.
    func count(_ completion: @escaping ([Count]) -> Void) {
        for database in counts.indices { ask(about: database, completion) }
    }

    private func ask(about database: Int, _ completion: @escaping ([Count]) -> Void) {
        let layouts = client.port.layouts
        for partition in layouts.partitionOfEachShard(of: database, client.port.host) {
            var request = RunRequest(database: database, readOnly: true)
            request.partition = partition.number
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
                if pendingCount == 0 { completion(counts.map { $0 ?? (0, 0) }) }
            }
        }
    }

    private func add(_ replies: [UInt8], to database: Int) {
        replies.withUnsafeBytes { replies in
            var reader = ReplyReader(replies)
            guard case .integer(let keys) = reader.next(), case .integer(let expiring) = reader.next() else { return }
            counts[database]?.keys += keys
            counts[database]?.expiring += expiring
        }
    }
}
