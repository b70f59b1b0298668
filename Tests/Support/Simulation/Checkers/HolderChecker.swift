internal import KVCore
internal import KVMetadata
internal import KVShardMap
internal import SimulatedDisk

/// Checks R18 for one shard, at every answer and every view: each entry that a caller has been told of was flushed by
/// as many of the view's holders as the view claims.
struct HolderChecker {
    /// The greatest exact position that each disk has flushed. Later damage is the business of the recovery.
    private var flushed: [ObjectIdentifier: Version] = [:]
    /// Keeps the identifiers of restored snapshots from being used again.
    private var snapshots: [SimulatedDisk] = []
    private var view: ShardView?
    private(set) var newestTold = Version.none
    /// The newest removal that a caller may have seen. A missing key has no version, so that is not certain.
    private(set) var newestAbsence = Version.none
    /// The last view that has given up earlier entries.
    private var lastGap: UInt64 = 0

    mutating func noteFlush(of position: CopyPosition, on disk: SimulatedDisk) {
        let id = ObjectIdentifier(disk)
        if !position.isInconsistent { flushed[id] = max(position.version, flushed[id] ?? .none) }
    }

    /// A disk has been replaced by its snapshot, which has what the disk had flushed when it was taken.
    mutating func noteRestore(of snapshot: SimulatedDisk, takenAt position: Version) {
        snapshots.append(snapshot)
        flushed[ObjectIdentifier(snapshot)] = position
    }

    func position(of disk: SimulatedDisk) -> Version { flushed[ObjectIdentifier(disk)] ?? .none }

    mutating func note(_ next: ShardView) { (view, lastGap) = (next, next.gaps.last?.view ?? 0) }

    mutating func noteAnswer(with version: Version) { newestTold = max(newestTold, version) }

    mutating func noteAbsence(after removal: Version) { newestAbsence = max(newestAbsence, removal) }

    func violation(in cluster: SimulatedCluster) -> String? {
        guard let view, view.durableCopies > 0, !newestTold.isNone, newestTold.view >= lastGap else { return nil }
        let nodes = view.holders.map(\.replica).filter { replica in
            cluster.volumes[replica.process].flatMap { flushed[ObjectIdentifier($0)] } ?? .none >= newestTold
        }.map(\.node)
        if nodes.count >= view.durableCopies { return nil }
        return
            "claims \(view.durableCopies) copies in view \(view.number), but only \(nodes) have flushed \(newestTold.place)"
    }
}
