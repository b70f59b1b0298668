import KVCore
import Testing

@testable import KVNode

/// Heartbeats wait for the end of a tick, so its work must not grow with the shards that wait.
@Suite struct WaitingShardsTests {
    @Test func manyShardsTakeTurns() {
        let most = ReplicationCoordinator.waitingShardsMax
        let all = Set(1...5 * most / 2)
        var coordinator = ReplicationCoordinator(
            node: "n1",
            process: 1,
            shardCount: all.count,
            times: ReplicationTimes(),
            now: .zero
        )
        var seen: Set<Int> = []
        for _ in 0..<3 {
            coordinator.waiting = all
            _ = coordinator.step(.tick, now: .zero, wall: .zero)
            // Without a map, a shard that the tick has looked at has nothing to wait for.
            let lookedAt = all.subtracting(coordinator.waiting)
            #expect(lookedAt.count == most)
            seen.formUnion(lookedAt)
        }
        #expect(seen == all)
    }
}
