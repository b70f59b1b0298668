internal import KVMembership
internal import KVMetadata
internal import KVShardMap
internal import KVWire

/// Stops a node of a healthy cluster. It must soon have left all its shards, and answer the watch that waits there. A
/// drain that did neither would otherwise pass for a crash, which the cluster tolerates.
struct DrainChecker {
    let probe: Probe
    let verdict: Verdict

    /// The node stays down.
    func check() {
        let cluster = probe.cluster
        let name = probe.anyNode()
        guard let process = cluster.processes[name], let map = cluster.map, cluster.isSettled(map),
            map.shards(of: name).allSatisfy({ cluster.runningMembers(of: $0).count >= 3 })
        else { return }
        var watch = WatchRequest(key: Array("unchanged".utf8), waitMilliseconds: Probe.waitMilliseconds)
        guard let cursor = probe.call(watch, at: name)?.cursor else { return }
        watch.cursor = cursor
        let waiting = probe.start(watch, at: name)
        let longestDelay = 20 + cluster.network.conditions.delayMilliseconds.upperBound
        cluster.run(milliseconds: longestDelay)
        func fail(_ text: String) { verdict.report(.unfinishedDrain, "\(name) was stopped, and \(text)") }

        cluster.terminate(process) {}
        verdict.count(.drains)
        guard cluster.run(atMost: 10 * cluster.times.lease, until: { !cluster.lives(process) }) else {
            return fail("goes on running")
        }
        let kept = map.shards.filter { cluster.views[$0]?.member(name) != nil }
        if !kept.isEmpty { fail("exits as a member of the shards \(kept)") }
        cluster.run(milliseconds: longestDelay)
        if case .failure(let error)? = waiting.result, error.reason == .indeterminate { fail("leaves a watch waiting") }
    }
}
