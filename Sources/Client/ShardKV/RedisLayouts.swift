package import KVWire
internal import Synchronization

/// What a client knows about the layouts of the Redis databases. It makes each call in its database's layout, and
/// again in the other layout if the cluster refuses that one.
package final class RedisLayouts: Sendable {
    package typealias Question = @Sendable (_ database: Int, _ timeout: Duration) async throws(ShardKVError) -> Bool

    /// The timeout of a call that has none of its own.
    let timeout: Duration
    private let now: @Sendable () -> ContinuousClock.Instant
    private let isSharded: Question
    /// Whether each database is sharded, or nil if the cluster must be asked.
    private let known = Mutex([Bool?](repeating: nil, count: RedisPartition.databaseCount))

    package init(
        timeout: Duration,
        now: @escaping @Sendable () -> ContinuousClock.Instant,
        isSharded: @escaping Question
    ) {
        self.timeout = timeout
        self.now = now
        self.isSharded = isSharded
    }

    package func keyspace(of database: Int, timeout: Duration?) async throws(ShardKVError) -> RedisKeyspace {
        if let isSharded = known.withLock({ $0[database] }) {
            return RedisKeyspace(database: database, isSharded: isSharded)
        }
        var answer = false
        do { answer = try await isSharded(database, timeout ?? self.timeout) } catch {
            // A token that may only write learns of a sharding from the refusal of its first write.
            guard error.code == .permissionDenied else { throw error }
        }
        return known.withLock { known in
            // Another call may have learned of a cutover meanwhile.
            let isSharded = answer || known[database] == true
            known[database] = isSharded
            return RedisKeyspace(database: database, isSharded: isSharded)
        }
    }

    /// - Parameter body: makes the call, within the time that remains of `timeout`.
    func call<Value>(
        in database: Int,
        timeout: Duration?,
        _ body: (RedisKeyspace, _ timeLeft: Duration) async throws(ShardKVError) -> Value
    ) async throws(ShardKVError) -> Value {
        let (start, timeout) = (now(), timeout ?? self.timeout)
        func timeLeft() -> Duration { max(.milliseconds(1), timeout - start.duration(to: now())) }
        let keyspace = try await keyspace(of: database, timeout: timeout)
        do { return try await body(keyspace, timeLeft()) } catch {
            guard let other = learn(from: error, in: keyspace) else { throw error }
            return try await body(other, timeLeft())
        }
    }

    /// Like `call`, for a batch, whose timeout applies to each of its calls. Only the refused elements are sent again.
    func callMany<Element, Value>(
        _ elements: [Element],
        in database: Int,
        timeout: Duration?,
        _ body: ([Element], RedisKeyspace) async -> [Result<Value, ShardKVError>]
    ) async -> [Result<Value, ShardKVError>] {
        let keyspace: RedisKeyspace
        do { keyspace = try await self.keyspace(of: database, timeout: timeout) } catch {
            return elements.map { _ in .failure(error) }
        }
        var results = await body(elements, keyspace)
        var other: RedisKeyspace?
        var refused: [Int] = []
        for case (let index, .failure(let error)) in results.enumerated() {
            guard let next = learn(from: error, in: keyspace) else { continue }
            other = next
            refused.append(index)
        }
        guard let other else { return results }
        for (index, result) in zip(refused, await body(refused.map { elements[$0] }, other)) { results[index] = result }
        return results
    }

    /// Returns the keyspace in which to repeat a call that has failed, or nil if the error stands.
    ///
    /// After an outage of an unsharded database the next call asks again, because the database may have been sharded,
    /// and then no longer needs the shard that is down.
    private func learn(from error: ShardKVError, in keyspace: RedisKeyspace) -> RedisKeyspace? {
        known.withLock { known in
            if error.isTemporary, known[keyspace.database] == false { known[keyspace.database] = nil }
            guard error.isWrongLayout else { return nil }
            known[keyspace.database] = !keyspace.isSharded
            return RedisKeyspace(database: keyspace.database, isSharded: !keyspace.isSharded)
        }
    }
}
