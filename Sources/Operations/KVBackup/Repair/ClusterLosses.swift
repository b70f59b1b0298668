import KVCore
import KVMetadata
import KVOperations
import KVShardMap
import KVStatus

/// What a cluster's shards have given up in their recoveries (rule R16 of docs/internals/replication.md).
struct ClusterLosses: Sendable {
    /// Whether the cluster reports a loss that no operator has acknowledged.
    let isReported: Bool
    /// The nodes whose release reports no lost ranges.
    let olderNodes: [String]
    /// The number of each shard's newest view, and its lost ranges, oldest first.
    let shards: [Int: (view: UInt64, ranges: [LostRange])]

    init(_ status: ClusterStatus) {
        isReported = status.reportsLoss
        olderNodes = status.statuses.filter { !$0.reportsLostRanges }.map(\.node)
        shards = status.newestViews.mapValues { ($0.view, $0.lostRanges) }
    }

    /// The view of the shard's last lost range, 1 if it has none, and 0 if that is unknown.
    func lastLoss(of shard: Int) -> UInt64 {
        guard olderNodes.isEmpty, let ranges = shards[shard]?.ranges else { return 0 }
        return ranges.last?.view ?? 1
    }

    /// The indices of the full backups from which the unrepaired losses would be repaired.
    func bases(among labels: [BackupLabel?]) -> Set<Int> {
        var bases: Set<Int> = []
        for (shard, known) in shards {
            let positions = labels.map { $0?.position(of: shard) ?? .none }
            for branch in LostBranch.all(known.ranges) where branch.range.repairedIn == 0 {
                if let base = branch.bases(among: positions).first { bases.insert(base) }
            }
        }
        return bases
    }
}

/// A lost range, and the history that led to it. The ranges of earlier recoveries are no part of that history.
struct LostBranch: Sendable {
    let range: LostRange
    let earlier: [LostRange]

    static func all(_ ranges: [LostRange]) -> [LostBranch] {
        ranges.indices.map { LostBranch(range: ranges[$0], earlier: Array(ranges[..<$0])) }
    }

    /// Whether an entry is part of the history, whether or not it was lost.
    func includes(_ version: Version) -> Bool {
        range.follows(version) && !earlier.contains { $0.contains(version) }
    }

    /// The indices of the positions that lie on this branch, the most advanced one first.
    func bases(among positions: [Version]) -> [Int] {
        positions.indices.filter { includes(positions[$0]) }.sorted { (positions[$0], $0) > (positions[$1], $1) }
    }
}

extension LostRange {
    func contains(_ version: Version) -> Bool { ShardView.Gap(view: view, position: position).contains(version) }

    /// Whether the recovery came after a position that a backup has recorded.
    func follows(_ position: Version) -> Bool { position > ShardReader.beginning && position.view < view }
}

extension ClusterStatus {
    /// Whether the cluster reports a loss that no operator has acknowledged.
    var reportsLoss: Bool { statuses.flatMap(\.problems).contains { $0.kind == Problem.Kind.recordsLost.rawValue } }
}

extension TransferSession {
    /// Returns a status with a view of each shard that has nodes.
    func statusOfAllShards(_ transfer: Transfer) async throws(CommandFailure) -> ClusterStatus {
        try await transfer.persist { _ throws(CommandFailure) in
            let map = try await shardMap()
            let status = await status(of: map)
            let views = status.newestViews
            let unknown = map.shards.filter { views[$0] == nil && !map.members(of: $0).isEmpty }
            guard !unknown.isEmpty || status.statuses.isEmpty else { return status }
            var failure = CommandFailure("UNAVAILABLE: no node reports the state of \(unknown.listedShards)")
            failure.isTransient = true
            throw failure
        }
    }
}
