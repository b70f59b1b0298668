import KVCore
import KVHistory
import KVMembership
import KVMetadata
import KVRedisCommands
import KVRedisKeys
import KVStatus
import KVStorage
import KVWire
import Testing

@testable import KVNode
@testable import KVReplica

/// A full Redis database, or a full node, refuses only new data.
struct DatabaseBudgetTests {
    private let server = Server(shardCount: 1, memoryLimitBytes: 16 << 20, scripts: { EchoingScripts() })

    private var budget: DatabaseBudget { server.node.table.settings.databases }

    private func text(_ count: Int) -> String { String(repeating: "v", count: count) }

    /// The reason for which a transaction is refused, or nil if it has run.
    private func refusal(_ commands: [String]..., in database: Int = 0) -> Reason? {
        var request = RunRequest(commands)
        request.database = database
        request.atomic = true
        let call = server.submit(request)
        #expect(!call.isWaiting)
        return call.error?.reason
    }

    private func limit(_ database: Int, to bytes: Int, at server: Server) {
        var change = SettingsChange()
        change.databaseLimits[database] = bytes
        server.change(change)
    }

    private func fill(_ database: Int) {
        var number = 0
        for size in [100_000, 5000, 200, 1] {
            repeat { number += 1 } while refusal(["MSET", "\(number)", text(size), "last", ""], in: database) == nil
        }
    }

    @Test func theMemoryOfADatabaseFollowsItsRecords() {
        _ = refusal(["SET", "k", text(100)], ["PUBLISH", "c", "m"], ["EVAL", "s", "0"], in: 12)
        let bytes = MemoryPool.bytesOfRecord(key: "{db12}:k".count, value: 100)
        #expect(budget.usage.map(\.database) == [12] && budget.dataBytes(of: 12) == bytes)
        _ = refusal(["SET", "k", text(30), "EX", "100"], in: 12)
        #expect(budget.dataBytes(of: 12) == bytes - 70)
        _ = refusal(["DEL", "k"], in: 12)
        #expect(budget.dataBytes(of: 12) == 0)
        _ = refusal(["SADD", "large"] + (0..<1000).map { "member \($0)" }, in: 12)
        #expect(budget.dataBytes(of: 12) > 10_000)
    }

    @Test func aLimitStopsOnlyItsDatabase() {
        limit(1, to: 1 << 20, at: server)
        fill(1)
        #expect((1_040_000...1 << 20).contains(budget.dataBytes(of: 1)))
        #expect(refusal(["SET", "new", text(100)], in: 1) == .memoryFull)
        #expect(server.submit(SetRequest(key: Array("{db1}:new".utf8), value: Array(text(100).utf8))).error != nil)
        #expect(refusal(["SET", "new", text(500_000)], in: 0) == nil)
        #expect(server.node.reporter.problems.map(\.kind).contains(.databaseFull))
        limit(1, to: 0, at: server)
        #expect(refusal(["SET", "new", text(100)], in: 1) == nil)
    }

    @Test(arguments: [false, true]) func whatAddsNoDataWorksWhenFull(hasOwnLimit: Bool) {
        _ = refusal(["MSET", "a", "me", "b", "me", "c", "me"], ["HSET", "holders", "me", "10"])
        if hasOwnLimit { limit(0, to: 1 << 20, at: server) }
        fill(0)
        #expect(refusal(["PUBLISH", "news", text(20_000)]) == nil)
        #expect(refusal(["EVAL", text(20_000), "0"]) == nil)
        #expect(refusal(["SCRIPT", "LOAD", text(3000)]) == nil)
        #expect(refusal(["SET", "a", "me", "XX", "EX", "30"], ["PEXPIRE", "b", "30000"]) == nil)
        #expect(refusal(["HINCRBY", "holders", "me", "-1"], ["PUBLISH", "waiters", "0"]) == nil)
        #expect(refusal(["DEL", "a"], ["PUBLISH", "waiters", "released"]) == nil)
        #expect(
            refusal(["LPUSH", "signal" + text(60), "1"], ["EXPIRE", "signal" + text(60), "1"], ["DEL", "b"]) == nil
        )
        #expect(refusal(["SET", "temporary", text(200)], ["DEL", "temporary"]) == nil)
        // No data gets in beside them.
        #expect(refusal(["PUBLISH", "news", ""], ["SET", "new", text(300)]) == .memoryFull)
        #expect(refusal(["DEL", "c"], ["SET", "new", text(300)]) == .memoryFull)
        #expect(refusal(["DEL", "c"], ["SETEX", "new", "10", text(3000)]) == .memoryFull)
    }

    @Test(arguments: [false, true]) func theOldestMessagesMakeRoom(isFull: Bool) {
        if isFull { fill(2) }
        #expect(refusal(["PUBLISH", "quiet", "kept"], in: 0) == nil)
        let quietBytes = budget.bytes(of: .message, in: 0)
        for _ in 0..<500 { #expect(refusal(["PUBLISH", "loud", text(10_000)], in: 1) == nil) }
        let allowance = budget.messageAllowance(isNodeFull: isFull)
        #expect((allowance / 2...allowance).contains(budget.bytes(of: .message, in: 1)))
        #expect(budget.bytes(of: .message, in: 0) == quietBytes)
    }

    @Test func aDatabaseCannotUseUpTheAllowancesOfOthers() {
        _ = refusal(["HSET", "holders", "me", "10"])
        fill(1)
        #expect((0..<1000).contains { refusal(["SCRIPT", "LOAD", "\($0)" + text(10_000)], in: 1) == .memoryFull })
        // Nothing removes the tombstones here.
        #expect((0..<100_000).contains { _ in refusal(["PUBLISH", text(70), ""], in: 1) == .memoryFull })
        #expect(server.node.pool.allocatedBytes < 18 << 20)
        #expect(
            refusal(["EVAL", text(10_000), "0"], ["HINCRBY", "holders", "me", "-1"], ["PUBLISH", "c", "m"]) == nil
        )
    }

    @Test func aShardedDatabaseStopsAtTheLimitOfAnyMember() {
        let replicas = Replicas()
        limit(1, to: 1 << 20, at: replicas.n1)
        replicas.publish(replicas.all, isNew: false) { $0.role.fullDatabases = 1 << 1 }
        [1, 2].forEach(replicas.n1.node.settings.shardedDatabases.insert)
        let writes = ["{db1.15495}:a", "{db2.15495}:a"].map { replicas.n1.submit(replicas.set(Array($0.utf8), [1])) }
        replicas.settle()
        #expect(writes.map(\.error?.reason) == [.memoryFull, nil])
    }
}
