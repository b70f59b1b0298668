internal import KVCore
internal import KVHistory
internal import KVMetadata
internal import KVShardMap
internal import KVWire

/// Checks in a healthy cluster that a lock goes to a waiter as soon as it is free. A server that forgot to wake one
/// would go unnoticed by the history's callers, because a waiter also takes a free lock at the end of its wait.
///
/// Four callers wait behind an owner. The first gives up, and the second hangs up. The owner renews the lock and
/// releases it, the third caller lets it expire, and the fourth gets it.
struct LockHandoffChecker {
    private static let key = Array("latch".utf8)
    private static let owner: [UInt8] = [1]
    private static let shortMilliseconds = 150
    private static let connection: UInt64 = 1 << 59

    let probe: Probe

    private var cluster: SimulatedCluster { probe.cluster }

    func check() {
        probe.begin()
        guard let primary = cluster.views[cluster.shard(of: Self.key)]?.primary?.node else { return }
        let node = probe.random.chance(0.5) ? primary : probe.anyNode()
        let hold = LockRequest(key: Self.key, owner: Self.owner, ttlMilliseconds: 60_000)
        guard probe.call(hold, at: node)?.isConditionFailed == false else { return }
        let quitter = wait(as: 2, milliseconds: Self.shortMilliseconds, at: node)
        let hangUp = waitAlone(as: 5, at: primary)
        defer { hangUp() }
        let waiters = [wait(as: 3, at: node), wait(as: 4, at: node)]
        func expect(within milliseconds: Int, _ failure: String, _ holds: () -> Bool) -> Bool {
            if cluster.run(atMost: UInt64(milliseconds) + probe.promptMilliseconds, until: holds) { return true }
            let hasFailed = quitter.isFailure || waiters.contains(where: \.isFailure)
            if !hasFailed { probe.report(.lateHandoff, "at \(node), \(failure)") }
            return false
        }
        func grantCount() -> Int { waiters.count { $0.response?.isConditionFailed == false } }
        func hasGivenUp() -> Bool {
            quitter.response.map { $0.isConditionFailed && $0.value == Self.owner && $0.ticket != 0 } ?? false
        }

        guard expect(within: Self.shortMilliseconds, "a wait ends without the owner and a ticket", hasGivenUp),
            let renewal = probe.call(hold, at: node)
        else { return }
        if renewal.isConditionFailed { return probe.report(.lateHandoff, "at \(node), the owner cannot renew a lock") }
        if waiters.contains(where: { $0.response != nil }) {
            return probe.report(.lateHandoff, "at \(node), a wait ends while the lock is held")
        }
        hangUp()
        guard probe.call(DeleteRequest(key: Self.key, condition: .value(Self.owner)), at: node) != nil,
            expect(within: 0, "no waiter gets a released lock", { grantCount() > 0 }),
            expect(within: Self.shortMilliseconds, "no waiter gets an expired lock", { grantCount() == 2 })
        else { return }
        probe.count(.lockHandoffs)
        // A node that forwards a Lock resends it now and then, and the waiter may be overtaken meanwhile.
        let tokens = waiters.compactMap(\.response?.version)
        if node == primary, tokens[0] >= tokens[1] { probe.report(.overtakenWaiter, "the last waiter is served first") }
    }

    /// Sends a Lock on a connection of its own. Returns a function that closes that.
    private func waitAlone(as owner: UInt8, at node: String) -> () -> Void {
        guard let process = cluster.processes[node] else { return {} }
        let wait = Probe.waitMilliseconds
        let request = LockRequest(key: Self.key, owner: [owner], ttlMilliseconds: 60_000, waitMilliseconds: wait)
        process.answer(request, connection: Self.connection, isRouted: true, timeoutMilliseconds: 12_000) { _ in }
        cluster.run(milliseconds: 10)
        return { [cluster] in if cluster.lives(process) { process.loops[0].hangUp(Self.connection) } }
    }

    /// Sends a Lock, and gives it the time to arrive.
    private func wait(as owner: UInt8, milliseconds: Int = Probe.waitMilliseconds, at node: String)
        -> Probe.Answer<MutationResponse>
    {
        let request = LockRequest(
            key: Self.key,
            owner: [owner],
            ttlMilliseconds: Int64(Self.shortMilliseconds),
            waitMilliseconds: milliseconds
        )
        defer { cluster.run(milliseconds: 10 + cluster.network.conditions.delayMilliseconds.upperBound) }
        return probe.start(request, at: node)
    }
}
