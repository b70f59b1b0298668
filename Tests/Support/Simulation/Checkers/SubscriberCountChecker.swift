internal import KVHistory
internal import KVMembership
internal import KVShardMap

/// Checks in a healthy cluster that PUBLISH counts a subscription at any node from its confirmation until that of its
/// end, or until shortly after its connection has closed (F4).
struct SubscriberCountChecker {
    private static let database = 3
    private static let channel = "counted.a"

    let probe: Probe
    let clients: RedisClients

    private var cluster: SimulatedCluster { probe.cluster }

    func check() {
        // For a few seconds after a node has returned, the count may be off.
        guard cluster.starts.values.allSatisfy({ $0 + 6 * cluster.times.lease < cluster.now }) else { return }
        probe.begin()
        let connections = (1...3).map { _ in clients.connect(database: Self.database) }
        defer { for connection in connections { connection.close() } }
        let (publisher, ofChannel, ofPattern) = (connections[0], connections[1], connections[2])
        for subscriber in [ofChannel, ofPattern] { subscriber.onMessage = { _, _ in } }
        func confirm(_ commands: [[String]], on connection: RedisConnection) -> Bool {
            clients.call(commands, on: connection).allSatisfy { $0.elements.count == 3 }
        }
        func expect(_ expected: Int, _ moment: String) -> Bool {
            guard case .integer(let count) = clients.call([["PUBLISH", Self.channel, "1"]], on: publisher)[0],
                ofChannel.isOpen, ofPattern.isOpen || expected == 0
            else { return false }
            probe.count(.subscriberCounts)
            if count == expected { return true }
            probe.report(.wrongSubscriberCount, "PUBLISH counts \(count) subscribers \(moment), not \(expected)")
            return false
        }

        guard confirm([["SUBSCRIBE", Self.channel]], on: ofChannel), expect(1, "after SUBSCRIBE"),
            confirm([["PSUBSCRIBE", "counted.*"], ["PSUBSCRIBE", "c*.b"]], on: ofPattern), expect(2, "after PSUBSCRIBE")
        else { return }
        if probe.random.chance(0.1) {
            // The other nodes forget what is not repeated.
            cluster.run(milliseconds: 5 * cluster.times.lease)
            guard expect(2, "after five leases") else { return }
        }
        guard confirm([["UNSUBSCRIBE", Self.channel]], on: ofChannel), expect(1, "after UNSUBSCRIBE") else { return }
        ofPattern.close()
        cluster.run(milliseconds: 100 + 4 * cluster.network.conditions.delayMilliseconds.upperBound)
        _ = expect(0, "after a connection has closed")
    }
}
