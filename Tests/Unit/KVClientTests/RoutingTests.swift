import KVClient
import KVWire
import Testing

/// Which nodes a client takes for a shard's replicas.
@Suite struct RoutingTests {
    @Test func aServersWordCountsMoreThanTheMap() throws {
        let cluster = try TestCluster(["n1", "n2"])
        cluster.network.script("n1", .fail(RPCError(.unavailable, "copying", reason: .notReady, view: View(3, "n3"))))
        _ = try cluster.get()
        #expect(cluster.network.arrivals.map(\.node) == ["n1", "n3"])
        #expect(try cluster.client.route(of: [1])?.members == ["n3"])
        cluster.client.follow(try TestCluster.map(["n1", "n4"]), epoch: 12)
        #expect(try cluster.client.route(of: [1])?.members == ["n3"], "the servers have not moved yet")
    }

    /// Views arrive in every order: the one with the greatest number is in force at the end, and none is followed by an
    /// older one.
    @Test func theGreaterNumberIsRight() throws {
        let views = [View(7, "n1", "n2"), View(8, "n2"), View(9, "n2", "n3"), View(10, "n3", "n2")]
        for order in permutations(views) {
            var routing = Routing(try TestCluster.map(["n1"]), epoch: 0)
            var number: UInt64 = 0
            for view in order {
                let isNews = routing.learn(view)
                #expect(isNews == (view.number > number))
                number = max(number, view.number)
                let route = routing.route(of: 1)
                #expect(route?.view == number)
            }
            let route = routing.route(of: 1)
            #expect(route?.members == ["n3", "n2"], "the primary first")
        }
    }

    @Test func aViewMustBeOfAShardThatExistsAndHaveMembers() throws {
        var routing = Routing(try TestCluster.map(["n1"]), epoch: 0)
        var elsewhere = View(7, "n3")
        elsewhere.shard = 2
        for view in [elsewhere, View(7), View(0, "n3"), View(View.Number.unknown, "n3")] {
            let isNews = routing.learn(view)
            #expect(!isNews)
        }
        let routes = [1, 2].map { routing.route(of: $0)?.members }
        #expect(routes == [["n1"], nil])
    }

    private func permutations<Element>(_ elements: [Element]) -> [[Element]] {
        guard let first = elements.first else { return [[]] }
        return permutations(Array(elements.dropFirst())).flatMap { rest in
            (0...rest.count).map { Array(rest[..<$0]) + [first] + Array(rest[$0...]) }
        }
    }
}
