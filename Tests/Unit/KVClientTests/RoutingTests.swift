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

    @Test func anOlderViewWinsOnlyIfNoServerConfirmsTheKnownOne() throws {
        var routing = Routing(try TestCluster.map(["n1"]), epoch: 0)
        let known = View(9, "n2")
        let older = View(7, "n3")
        let reports: [(View, UInt64)] = [(known, 0), (older, 100), (known, 200), (older, 1100), (older, 2099)]
        for (view, now) in reports { _ = routing.learn(view, timeout: 1000, now: now) }
        _ = routing.learn(older)
        #expect(routing.view(of: 1)?.number == 9)
        _ = routing.learn(older, timeout: 1000, now: 2100)
        #expect(routing.view(of: 1)?.number == 7)
    }

    /// A rebuild of the registry has lowered the numbers. The client's primary redirects it, or is gone for good.
    @Test(arguments: [false, true]) func aViewThatTheClusterHasForgottenGivesWay(isGone: Bool) throws {
        let cluster = try TestCluster(["n1", "n2"])
        cluster.network.tell(View(1000, "n3"), to: "n1")
        _ = cluster.start(SetRequest(key: [1], value: [1]))
        cluster.world.run()
        try #require(cluster.client.view(of: 1)?.number == 1000)
        cluster.network.tell(View(7, "n2", "n1"), to: "n1", "n2", "n3", "n4")
        if isGone { cluster.network.script("n3", .hang) }
        _ = cluster.start(SetRequest(key: [1], value: [2]))
        cluster.world.run()
        #expect(cluster.network.writeCount == 2 && cluster.network.arrivals.last?.node == "n2")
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
