internal import KVCore
internal import KVMembership
internal import KVMetadata
internal import KVShardMap
internal import SimulatedDisk

/// A recovery in which a holder's disk has been replaced by its snapshot, and every disk with the newest answered write
/// is lost, or is absent while two of the last members answer. No node can then know of that write. An absent disk must
/// save it when it returns.
struct Rollback {
    /// The entries after `reachable`, up to `erased`, were on the replaced disk, and are on no disk that takes part.
    private let reachable: Version
    private let erased: Version
    /// The absent nodes' disks, with their positions.
    private let absent: [String: (disk: SimulatedDisk, position: Version)]

    /// Returns nil unless the recovery that `author` begins after the view `old`, from the copy of `winner`, is one.
    /// - Parameter heard: the last members that may have answered.
    init?(
        after old: ShardView,
        by author: String,
        from winner: String?,
        heard: [String],
        _ disks: HolderChecker,
        _ cluster: SimulatedCluster,
        _ ledger: FaultLedger
    ) {
        let replaced = old.holders.compactMap { cluster.volumes[$0.replica.process] }
            .filter { disk in ledger.rolledBackDisks.contains { $0 === disk } }
        guard let erased = replaced.map(disks.position).max() else { return nil }
        let positions = cluster.disks.filter { !$0.value.hasFlippedBits }.mapValues(disks.position)
        let since = cluster.awake - 2 * cluster.times.lease
        let absent = positions.filter { name, _ in
            name != author && name != winner
                && (cluster.processes[name]?.isHung != false || !ledger.areConnected(author, name, since: since))
        }
        self.erased = erased
        self.absent = absent.reduce(into: [:]) { $0[$1.key] = (cluster.disks[$1.key]!, $1.value) }
        reachable = positions.filter { absent[$0.key] == nil }.values.max() ?? .none
        guard reachable < min(erased, max(disks.newestTold, disks.newestAbsence)) else { return nil }
        let ahead = absent.filter { [reachable] in $0.value > reachable && old.member($0.key) != nil }
        guard ahead.isEmpty || heard.count(where: { ahead[$0] == nil }) >= 2 else { return nil }
    }

    func explains(lossOf version: Version) -> Bool { reachable < version && version <= erased }

    /// The nodes that were absent with a write, and still have the same undamaged disk.
    func absentHolders(of version: Version, in cluster: SimulatedCluster) -> [String] {
        absent.filter { name, old in
            old.position >= version && cluster.disks[name] === old.disk && !old.disk.hasFlippedBits
        }.keys.sorted()
    }
}
