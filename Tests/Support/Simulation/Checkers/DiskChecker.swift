internal import KVCore
internal import KVShardMap
internal import SimulatedDisk

/// Checks at the moment of an answer that its value would survive the power cut of all hosts and the loss of a disk. It
/// replays the flushed bytes of each disk.
final class DiskChecker {
    private unowned let cluster: SimulatedCluster
    private let ledger: FaultLedger
    private let verdict: Verdict
    private var logs: [String: FlushedLog] = [:]

    init(_ cluster: SimulatedCluster, _ ledger: FaultLedger, _ verdict: Verdict) {
        (self.cluster, self.ledger, self.verdict) = (cluster, ledger, verdict)
    }

    /// A caller is the first to be told of a key's newest value.
    func check(_ key: [UInt8], at version: Version, isRead: Bool) {
        guard ledger.promisesDurability else { return }
        verdict.count(.durability)
        // A disk that has been harmed may have had the value.
        var holders = ledger.harmedDisks.sorted()
        for (name, disk) in cluster.disks.sorted(by: { $0.key < $1.key })
        where holders.count < ledger.promisedCopies && !holders.contains(name) {
            if log(of: name, on: disk).contains(key, atLeast: version) { holders.append(name) }
        }
        if holders.count >= ledger.promisedCopies { return }
        verdict.report(
            isRead ? .readOnTooFewDisks : .writeOnTooFewDisks,
            "a caller is told of \(String(decoding: key, as: UTF8.self)) at \(version.place), flushed by \(holders)"
        )
    }

    private func log(of node: String, on disk: SimulatedDisk) -> FlushedLog {
        var log = logs.removeValue(forKey: node) ?? FlushedLog(of: disk)
        log.update(from: disk)
        assert(log == FlushedLog(of: disk), "reading the changed files finds what a whole replay finds")
        logs[node] = log
        return log
    }
}
