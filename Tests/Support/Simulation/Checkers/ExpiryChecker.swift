internal import KVCore
internal import KVHistory
internal import KVMembership
internal import KVShardMap
internal import KVWire

/// Checks in a healthy cluster that a watch of one key reports its expiry at once, and a watch of a prefix within a few
/// seconds. Nothing else reads or writes that key.
struct ExpiryChecker {
    private static let key = Array("lapsing".utf8)
    private static let lifeMilliseconds: UInt64 = 200

    let probe: Probe

    func check() {
        probe.begin()
        let cluster = probe.cluster
        let isPrefix = probe.random.chance(0.15)
        let node = probe.anyNode()
        let set = SetRequest(key: Self.key, value: [1], ttlMilliseconds: Int64(Self.lifeMilliseconds))
        guard probe.call(set, at: node) != nil else { return }
        // Half a lease covers the commit of the expiry, and the answer's way through another node.
        let deadline = cluster.now + Self.lifeMilliseconds + (isPrefix ? 5000 : 50 + cluster.times.lease / 2)
        var watch = WatchRequest(key: Self.key, isPrefix: isPrefix, withExisting: true)
        var hasValue = false
        while cluster.now < deadline {
            watch.waitMilliseconds = Int(deadline - cluster.now)
            guard let response = probe.call(watch, at: node), !response.beginAgain || watch.cursor.isEmpty else {
                return
            }
            watch.cursor = response.cursor
            if let change = response.changes.last { hasValue = !change.deleted }
            if cluster.now > deadline { break }
            if !hasValue, response.isExistingComplete { return probe.count(.expiries) }
        }
        probe.report(.lateExpiryReport, "a watch of a \(isPrefix ? "prefix" : "key") at \(node) misses an expiry")
    }
}
