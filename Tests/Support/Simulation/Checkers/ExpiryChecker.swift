internal import KVCore
internal import KVHistory
internal import KVSharding
internal import KVWire

/// Checks in a healthy cluster that a watch of one key reports its expiry at once, and a watch of a prefix within a few
/// seconds. Nothing else reads or writes that key.
struct ExpiryChecker {
    private static let key = Array("lapsing".utf8)
    private static let lifeMilliseconds: UInt64 = 200

    let scenario: Scenario
    let cluster: SimulatedCluster
    let verdict: Verdict

    func check() {
        var random = SeededRandom.stream(32, of: scenario.seed)
        let (isPrefix, views) = (random.chance(0.15), cluster.viewCount)
        let node = scenario.nodes.randomElement(using: &random)!
        let set = SetRequest(key: Self.key, value: [1], ttlMilliseconds: Int64(Self.lifeMilliseconds))
        guard call(set, at: node) != nil else { return }
        // Half a lease covers the commit of the expiry, and the answer's way through another node.
        let deadline = cluster.now + Self.lifeMilliseconds + (isPrefix ? 5000 : 50 + scenario.leaseMilliseconds / 2)
        var watch = WatchRequest(key: Self.key, isPrefix: isPrefix, withExisting: true)
        var hasValue = false
        while cluster.now < deadline {
            watch.waitMilliseconds = Int(deadline - cluster.now)
            guard let response = call(watch, at: node), !response.beginAgain || watch.cursor.isEmpty else { return }
            watch.cursor = response.cursor
            if let change = response.changes.last { hasValue = !change.deleted }
            if cluster.now > deadline { break }
            if !hasValue, response.isExistingComplete { return verdict.count(.expiries) }
        }
        guard cluster.viewCount == views else { return }
        verdict.report(.lateExpiryReport, "a watch of a \(isPrefix ? "prefix" : "key") at \(node) misses an expiry")
    }

    private func call<Request: RequestMessage>(_ request: Request, at node: String) -> Request.Response? {
        var result: Result<Request.Response, RPCError>?
        cluster.send(request, from: "watcher", to: node, isRouted: true, timeoutMilliseconds: 10_000) { result = $0 }
        _ = cluster.run(atMost: 10_000) { result != nil }
        cluster.log("\(node) answers \(request) with \(result.map { "\($0)" } ?? "nothing")")
        return try? result?.get()
    }
}
