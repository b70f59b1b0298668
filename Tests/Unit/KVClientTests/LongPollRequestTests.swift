import KVClient
import KVCore
import KVWire
import Testing

/// Locks and watches, whose requests a server holds for long.
struct LongPollRequestTests {
    private let lock = LockRequest(key: [1], owner: [2], ttlMilliseconds: 1000, waitMilliseconds: 10_000)

    private func watch(_ cluster: TestCluster, cursor: [UInt8] = [9]) throws -> String {
        let pending = Pending<WatchResponse>()
        cluster.client.watch(WatchRequest(key: [1], cursor: cursor), timeoutMilliseconds: 1000, pending.end)
        return String(decoding: try cluster.end(of: pending).cursor, as: UTF8.self)
    }

    @Test func aLongWaitIsNeitherLateNorSlow() throws {
        let cluster = try TestCluster(["n1", "n2", "n3"])
        cluster.network.script("n1", .serveLate(9000))
        #expect(try watch(cluster) == "n1")
        try cluster.write(lock, timeout: 1000)
        #expect(cluster.network.arrivals.map(\.node) == ["n1", "n1"])
        #expect(cluster.network.viewQuestions.allSatisfy { $0.node == "n1" })
        let node = cluster.client.nodes.state(of: "n1")
        #expect(!node.isEjected && node.inFlight == 0)
        #expect(node.latencyMicroseconds(now: cluster.world.monotonicMicroseconds) == 0)
    }

    @Test func aWatchLeavesAHungNode() throws {
        let cluster = try TestCluster(["n1", "n2", "n3"])
        cluster.network.script("n1", .hang)
        let began = cluster.now
        #expect(try watch(cluster) == "n2")
        #expect(cluster.now - began == 1500)
        #expect((cluster.network.arrivals.last?.request as? WatchRequest)?.waitMilliseconds == 18_500)
        // The next call does not try the hung node.
        #expect(try watch(cluster) == "n2")
        #expect(cluster.network.arrivals(at: "n1").count == 1)
    }

    @Test func theFirstRequestOfAWatchIsAnOrdinaryRead() throws {
        let cluster = try TestCluster(["n1", "n2", "n3"])
        cluster.network.script("n1", .hang)
        let began = cluster.now
        #expect(try watch(cluster, cursor: []) == "n2")
        #expect(cluster.now - began == 250)
    }

    @Test func aLockLeavesAHungPrimaryWithTheSameCall() throws {
        let cluster = try TestCluster(["n1", "n2", "n3"])
        cluster.network.script("n1", .hang)
        cluster.network.tell(View(3, "n2", "n3"), to: "n2", "n3")
        let began = cluster.now
        try cluster.write(lock)
        #expect(cluster.now - began < 2000)
        let requests = cluster.network.arrivals.compactMap { $0.request as? LockRequest }
        #expect(cluster.network.arrivals.last?.node == "n2" && Set(requests.map(\.call)).count == 1)
        #expect(requests.last!.waitMilliseconds <= 8500)
    }

    @Test func manyHeldRequestsShareTheProbes() throws {
        let cluster = try TestCluster(["n1", "n2", "n3"])
        cluster.network.script("n1", .serveLate(3100))
        let calls = (0..<50).map { _ in cluster.start(lock) }
        for call in calls { _ = try cluster.end(of: call) }
        #expect(cluster.network.viewQuestions.count == 4)
    }

    @Test func aScanAsksThePrimaryAndThenOthers() throws {
        let cluster = try TestCluster(["n1", "n2"])
        cluster.network.script("n1", .serve, .fail(refused))
        for node in ["n1", "n2"] {
            let pending = Pending<ScanResponse>()
            cluster.client.scan(ScanRequest(), shard: 0, timeoutMilliseconds: 1000, pending.end)
            #expect(try cluster.end(of: pending).nextPageToken == Array(node.utf8))
        }
    }
}
