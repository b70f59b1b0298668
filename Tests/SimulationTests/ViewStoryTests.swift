import KVService
import KVSharding
import KVWire
import Simulation
import Testing

/// Which nodes stay members of a shard, and which one is its primary.
@Suite struct ViewStoryTests {
    /// The primary first, by the newest view that a node knows.
    private func members(_ cluster: SimulatedCluster, of shard: Int = 1) -> [String] {
        let shards = cluster.processes.values.flatMap { $0.node.status(now: 0).shards }.filter { $0.shard == shard }
        return shards.max { $0.view < $1.view }?.members.map(\.node) ?? []
    }

    /// R8: the primary stands still while a write is on its way to the other replica.
    @Test(arguments: [550, 650] as [UInt64]) func aPauseOfThePrimaryDropsNobody(milliseconds: UInt64) throws {
        let (cluster, _) = try makeCluster([["n1", "n2"]], ["n1", "n2"]) {
            $0.network.conditions.delayMilliseconds = 1...2
        }
        cluster.run(milliseconds: 5000)
        let views = cluster.viewCount
        cluster.network.slow[Link("n1", "n2")] = 20...20
        cluster.send(SetRequest(key: [1], value: [1]), from: "client", to: "n1", timeoutMilliseconds: 3000) { _ in }
        cluster.run(milliseconds: 10)
        cluster.hang("n1")
        // A process that goes on meets its timers before the answers that have arrived.
        cluster.cut(Link("n2", "n1"), holds: true)
        cluster.run(milliseconds: milliseconds)
        cluster.resume("n1")
        cluster.mendAll()
        cluster.run(milliseconds: 3000)
        #expect(cluster.viewCount == views, "\(cluster.events.joined(separator: "\n"))")
        #expect(members(cluster) == ["n1", "n2"])
    }
}
