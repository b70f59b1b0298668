import KVAdmin
import KVOperations
import KVRedisKeys
import KVShardMap
import KVWire
import ShardKV
import Synchronization

/// Writes the sharded layout of a database for one attempt at sharding it (rule M1 of
/// docs/internals/change-capture.md).
///
/// Each shard has a guard record with the attempt's id and a count of its writes. Each write is a transaction that
/// checks and advances the guard. So neither a stalled command nor a delayed request can overwrite anything later.
final class ShardGuards: Sendable {
    /// Another command has replaced a guard or the marker.
    struct TakenOver: Error {}

    private struct Step: BatchStep {
        let change: RecordChange
        let group: Int

        var bytes: Int { change.bytes }
    }

    /// Its length is fixed, so that a full node can replace it.
    let id: [UInt8]
    private let session: any TransferSession
    private let transfer: Transfer
    private let routing: KeyRouting
    private let keys: [Int: [UInt8]]
    private let counts = Mutex<[Int: UInt64]>([:])

    init(of database: Int, routing: KeyRouting, _ session: any TransferSession, _ transfer: Transfer) {
        self.session = session
        self.transfer = transfer
        self.routing = routing
        id = Self.digits(UInt64(transfer.random(0 ... .max)))
        var keys: [Int: [UInt8]] = [:]
        for slot in 0..<RedisPartition.slotCount {
            let key = RedisPartition(sharded: database, slot: slot).tag + DatabaseLayout.guardName
            let shard = key.withUnsafeBytes(routing.shard(of:))
            if keys[shard] == nil { keys[shard] = key }
            if keys.count == routing.shardCount { break }
        }
        self.keys = keys
    }

    /// A number as 16 hexadecimal digits.
    static func digits(_ number: UInt64) -> [UInt8] {
        let text = Array(String(number, radix: 16).utf8)
        return Array(repeating: UInt8(ascii: "0"), count: 16 - text.count) + text
    }

    /// The shards that have slots of the database.
    var shards: [Int] { keys.keys.sorted() }

    /// Writes the guards, over those of any other command.
    func claim() async throws {
        _ = try await shards.concurrentMap(limit: 256) { [self] shard in
            let request = SetRequest(key: keys[shard]!, value: value(of: shard))
            _ = try await transfer.retry { try await session.write(request, timeout: session.timeouts.read) }
        }
    }

    /// Writes changes of distinct keys, in no order.
    func write(_ changes: [RecordChange]) async throws {
        let steps = changes.map { Step(change: $0, group: $0.key.withUnsafeBytes(routing.shard(of:))) }
        let results = try await BatchWriter(.serial, clock: session.clock).perform(steps) { [self] batch in
            try await write(batch.map(\.change), to: batch[0].group)
            return batch.map { _ in () }
        }
        for case (let step, .failure(let failure)) in results {
            throw CommandFailure("key \(Quoting.excerpt(record: step.change.key)): \(failure)")
        }
    }

    /// Removes the guards that are this attempt's.
    /// - Returns: false if a removal has an unknown outcome. A retry could not tell who has removed that guard.
    /// - Throws: `TakenOver`.
    func release() async throws -> Bool {
        let responses = try await shards.concurrentMap(limit: 256) { [self] shard -> MutationResponse? in
            let key = keys[shard]!
            let request = TransactRequest(checks: [.init(key, hasValue: value(of: shard))], then: [.delete(key)])
            return try? await session.write(request, timeout: session.timeouts.read)
        }
        if responses.contains(where: { $0?.isConditionFailed == true }) { throw TakenOver() }
        return responses.allSatisfy { $0 != nil }
    }

    private func value(of shard: Int, adding step: UInt64 = 0) -> [UInt8] {
        id + Self.digits(counts.withLock { $0[shard, default: 0] } + step)
    }

    private func write(_ changes: [RecordChange], to shard: Int) async throws {
        let key = keys[shard]!
        let next = value(of: shard, adding: 1)
        let response = try await transfer.retry {
            let now = session.clock.now
            let request = TransactRequest(
                checks: [.init(key, hasValue: value(of: shard))],
                then: changes.map { $0.operation(at: now) } + [.set(key, to: next)],
                otherwise: [.get(key)],
                anyLayout: true
            )
            return try await session.write(request, timeout: session.timeouts.read)
        }
        // The guard has the next value already if an earlier request has succeeded without an answer.
        if response.isConditionFailed, response.results.first?.value != next { throw TakenOver() }
        counts.withLock { $0[shard, default: 0] += 1 }
        transfer.advance()
    }
}
