internal import KVCore
internal import KVDiskLog
internal import KVSharding
internal import SimulatedDisk

/// Checks at the moment of an answer that its value would survive the power cut of all hosts and the loss of a disk. It
/// replays the flushed bytes of each disk.
final class DiskChecker {
    private unowned let cluster: SimulatedCluster
    private let ledger: FaultLedger
    private let verdict: Verdict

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
            if newestVersion(of: key, on: disk.flushedCopy()) >= version { holders.append(name) }
        }
        if holders.count >= ledger.promisedCopies { return }
        verdict.report(
            isRead ? .readOnTooFewDisks : .writeOnTooFewDisks,
            "a caller is told of \(String(decoding: key, as: UTF8.self)) at \(version.place), flushed by \(holders)"
        )
    }

    private func newestVersion(of key: [UInt8], on disk: SimulatedDisk) -> Version {
        guard let replay = try? LogReplay(disk: disk, identity: nil) else { return .none }
        var newest = Version.none
        while replay.loadNext({ entry in
            switch entry {
            case .record(let record) where record.key.elementsEqual(key): newest = max(newest, record.version)
            case .renewal(let renewal) where renewal.key.elementsEqual(key): newest = max(newest, renewal.version)
            default: break
            }
        }) {}
        return newest
    }
}
