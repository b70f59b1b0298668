import KVClient
import KVShardMap
import KVWire
import Testing

/// A client that knows servers, but no map.
@Suite struct MapFetchTests {
    private let world = TestWorld()
    private let network: TestNetwork
    private let client: TestClient

    init() {
        network = TestNetwork(world)
        client = TestClient(
            map: nil,
            seeds: ["s1", "s2"],
            sender: network,
            time: world,
            balancer: InOrder(),
            random: .greatest
        )
    }

    private func get(timeout: UInt64 = 1000) -> Pending<GetResponse> {
        let pending = Pending<GetResponse>()
        pending.cancel = client.get(GetRequest(key: [1]), timeoutMilliseconds: timeout, pending.end)
        return pending
    }

    private var fetchCount: Int { network.arrivals.count { $0.request is GetShardMapRequest } }

    /// Many callers at once: the map, and the views, come once from the first server that answers.
    @Test func allCallsShareOneFetch() throws {
        network.tell(try TestCluster.map(["n1", "n2"]), views: [View(7, "n3")])
        network.script("s2", .fail(refused))
        let reads = (0..<20).map { _ in get() }
        world.run()
        #expect(reads.allSatisfy { if case .success = $0.outcome { true } else { false } })
        #expect(fetchCount == 2)
        #expect(network.arrivals(at: "n3").count == 20)
    }

    /// Many replies tell of a newer map: it is fetched once, and an older one of a server that is behind is not taken.
    @Test func aHigherEpochIsFollowedOnce() throws {
        network.tell(try TestCluster.map(["n1"]), epoch: 5)
        _ = get()
        world.run()
        #expect(fetchCount == 1)
        client.noticeEpoch(5)
        client.noticeEpoch(4)
        let newer = try TestCluster.map(["n2"])
        network.tell(newer, epoch: 6)
        for _ in 0..<20 { client.noticeEpoch(6) }
        world.run()
        #expect(client.shardMap == newer && client.mapEpoch == 6)
        #expect(fetchCount == 2)
        network.tell(try TestCluster.map(["n1"]), epoch: 5)
        client.noticeEpoch(7)
        world.run()
        #expect(client.shardMap == newer)
    }

    @Test func noServerIsAnErrorThatNamesThem() throws {
        network.script("s1", .fail(refused))
        network.script("s2", .fail(RPCError(.unimplemented, "an older server")))
        let read = get()
        world.run()
        let failure = try #require(read.failure)
        #expect(Set(failure.replicas.map(\.node)) == ["s1", "s2"])
        #expect(failure.message.hasPrefix("no server returned the shard map"))
    }

    /// The servers hang: each caller waits as long as it wants to.
    @Test func eachCallerKeepsItsDeadline() {
        for seed in ["s1", "s2"] { network.script(seed, .hang) }
        let start = world.monotonicMilliseconds
        let (short, long) = (get(timeout: 100), get(timeout: 500))
        world.run { short.outcome != nil }
        #expect(world.monotonicMilliseconds == start + 100)
        #expect(long.outcome == nil)
        long.cancel()
        #expect(long.outcome != nil)
    }

    @Test func aTaskThatNeedsTheMapGetsIt() async throws {
        let world = TestWorld()
        let network = TestNetwork(world, isPrompt: true)
        network.tell(try TestCluster.map(["n1"]))
        let client = TestClient(map: nil, seeds: ["s1"], sender: network, time: world)
        #expect(try await client.fetchedMap(timeoutMilliseconds: 1000).members(of: 1) == ["n1"])
    }
}
