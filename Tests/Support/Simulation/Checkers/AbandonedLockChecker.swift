internal import KVCore
internal import KVHistory
internal import KVWire

/// Checks in a healthy cluster that a waiter which has given up never gets the lock, and that its next Lock does (L4).
///
/// Each request goes to a random node. No node hears of the cancellation, so only the waiter's Delete can end its wait.
struct AbandonedLockChecker {
    private enum Arrival: CaseIterable { case beforeDelete, withDelete, afterDelete }

    private static let key = Array("latch:abandoned".utf8)
    private static let holder: [UInt8] = [1]
    private static let waiter: [UInt8] = [2]

    let probe: Probe

    private var cluster: SimulatedCluster { probe.cluster }

    func check() {
        probe.begin()
        guard probe.call(lock(as: Self.holder), at: probe.anyNode())?.isConditionFailed == false else { return }
        let arrival = Arrival.allCases.randomElement(using: &probe.random)!
        let request = lock(as: Self.waiter)
        let node = probe.anyNode()
        let earlyWait = arrival == .afterDelete ? nil : probe.start(request, at: node)
        if arrival == .beforeDelete {
            cluster.run(milliseconds: 10 + 2 * cluster.network.conditions.delayMilliseconds.upperBound)
        }
        guard release(as: Self.waiter) else { return }
        let nextRequest = lock(as: Self.waiter)
        let wait = earlyWait ?? probe.start(request, at: node)
        guard release(as: Self.holder), cluster.run(atMost: 12_000, until: { wait.result != nil }),
            let response = wait.response
        else { return }
        guard response.isConditionFailed else {
            return probe.report(.abandonedLock, "at \(node), a waiter gets the lock after it gave up (\(arrival))")
        }
        guard let next = probe.call(nextRequest, at: probe.anyNode()) else { return }
        if next.isConditionFailed { probe.report(.abandonedLock, "a waiter that gave up cannot take the free lock") }
        probe.count(.lockHandoffs)
        _ = release(as: Self.waiter)
    }

    private func lock(as owner: [UInt8]) -> LockRequest {
        LockRequest(
            key: Self.key,
            owner: owner,
            ttlMilliseconds: 600_000,
            waitMilliseconds: Probe.waitMilliseconds,
            requestID: cluster.newRequestID(on: "prober")
        )
    }

    /// Returns whether the Delete was answered.
    private func release(as owner: [UInt8]) -> Bool {
        let id = cluster.newRequestID(on: "prober")
        let request = DeleteRequest(key: Self.key, condition: .value(owner), requestID: id)
        return probe.call(request, at: probe.anyNode()) != nil
    }
}
