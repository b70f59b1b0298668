internal import KVCore
internal import KVDiskLog
internal import KVSharding
internal import SimulatedDisk

/// Checks at the moment of an answer that its value would survive the power cut of all hosts and the loss of a disk. It
/// replays the flushed bytes of each disk: first the files that have changed, and all only if those lack the value.
final class DiskChecker {
    /// The records of some files, with the fingerprints of their keys.
    private typealias Versions = [(key: UInt64, version: Version)]

    private unowned let cluster: SimulatedCluster
    private let ledger: FaultLedger
    private let verdict: Verdict
    /// Each node's flushed files when they were last read, and what the changed ones had.
    private var readings: [String: (files: [String: [UInt8]], versions: Versions)] = [:]

    init(_ cluster: SimulatedCluster, _ ledger: FaultLedger, _ verdict: Verdict) {
        (self.cluster, self.ledger, self.verdict) = (cluster, ledger, verdict)
    }

    /// A caller is the first to be told of a key's newest value.
    func check(_ key: [UInt8], at version: Version, isRead: Bool) {
        guard ledger.promisesDurability else { return }
        verdict.count(.durability)
        // A disk that has been harmed may have had the value.
        var holders = ledger.harmedDisks.sorted()
        let fingerprint = key.withUnsafeBytes(RoutingHash.fingerprint)
        for readsAll in [false, true] {
            for (name, disk) in cluster.disks.sorted(by: { $0.key < $1.key })
            where holders.count < ledger.promisedCopies && !holders.contains(name) {
                let found = readsAll ? versions(on: disk.flushedCopy()) : recentVersions(on: disk, of: name)
                if found.contains(where: { $0.key == fingerprint && $0.version >= version }) { holders.append(name) }
            }
        }
        if holders.count >= ledger.promisedCopies { return }
        verdict.report(
            isRead ? .readOnTooFewDisks : .writeOnTooFewDisks,
            "a caller is told of \(String(decoding: key, as: UTF8.self)) at \(version.place), flushed by \(holders)"
        )
    }

    /// The versions in those log files that the disk's last flushes have changed. The other files are not read.
    private func recentVersions(on disk: SimulatedDisk, of node: String) -> Versions {
        let files = disk.flushedFiles
        let last = readings[node]
        if let last, last.files == files { return last.versions }
        let changed = files.filter { name, bytes in
            name.hasPrefix("log-") ? last?.files[name] != bytes : !name.hasPrefix("checkpoint-")
        }
        let versions = versions(on: SimulatedDisk(files: changed))
        readings[node] = (files, versions)
        return versions
    }

    private func versions(on disk: SimulatedDisk) -> Versions {
        guard let replay = try? LogReplay(disk: disk, identity: nil) else { return [] }
        var versions = Versions()
        while replay.loadNext({ entry in
            switch entry {
            case .record(let record): versions.append((RoutingHash.fingerprint(record.key), record.version))
            case .renewal(let renewal): versions.append((RoutingHash.fingerprint(renewal.key), renewal.version))
            default: break
            }
        }) {}
        return versions
    }
}
