import KVCore
import KVDiskLog
import KVMetadata
import KVOperations
import KVRedisKeys
import KVWire

/// Gathers the pages of the large Redis collections that a repair restores or reports.
///
/// A round has only the pages that have changed. The others come from the base, or from the cluster if the rounds have
/// a gap since the base.
final class RepairedCollections {
    private struct Tree {
        let part: RepairPlan.Part
        /// The full backup that has pages of it.
        let base: Int?
        /// The version above which the rounds have its other pages, or nil if they have none.
        let floor: Version?
    }

    let records: ArchivedTrees
    /// By the collections' keys.
    private(set) var actions: [[UInt8]: RepairJoin.Action] = [:]
    /// The keys of the collections that may have changed in a hole of the backups.
    private(set) var unknownKeys: [[UInt8]] = []
    private var trees: [TreeName: Tree] = [:]

    init(_ plan: RepairPlan, _ join: RepairJoin, _ session: any TransferSession, _ transfer: Transfer) async throws {
        records = ArchivedTrees(bytes: join.pageBytes)
        guard join.pageBytes > 0 else { return }
        var inCluster: [(name: TreeName, through: Version)] = []
        try plan.read { record, source in
            let action = join.actions[source.ordinal]
            guard action != .skip, let name = TreeName(ofHead: record.value, at: record.key),
                let part = plan.part(losing: record.version, from: source)
            else { return }
            if source.base != nil {
                trees[name] = Tree(part: part, base: source.base, floor: nil)
            } else if name.creation > part.unbrokenFrom {
                trees[name] = Tree(part: part, base: part.base, floor: part.basePosition)
            } else if part.unbrokenFrom <= part.range.position {
                trees[name] = Tree(part: part, base: nil, floor: part.range.position)
                inCluster.append((name, part.range.position))
            } else {
                return unknownKeys.append(Array(record.key))
            }
            actions[Array(record.key)] = action
            _ = records.keep(RecordArchive.Record(record))
        }
        for (name, version) in inCluster { try await readPages(of: name, through: version, session, transfer) }
        guard !trees.isEmpty else { return }
        try plan.read { record, source in
            guard record.kind == .live, let page = TreeRecordKey(record.key), let tree = trees[TreeName(of: page)]
            else { return }
            let isChange = tree.floor.map { record.version > $0 && tree.part.branch.includes(record.version) } ?? false
            if source.base == nil ? isChange : source.base == tree.base {
                _ = records.keep(RecordArchive.Record(record))
            }
        }
    }

    private func readPages(
        of name: TreeName,
        through last: Version,
        _ session: any TransferSession,
        _ transfer: Transfer
    )
        async throws
    {
        try await session.scan(ScanRequest(prefix: name.rootKey, anyLayout: true), transfer) { item in
            guard item.version <= last else { return }
            _ = records.keep(RecordArchive.Record(key: item.key, value: item.value, deadline: 0))
        }
    }
}
