import KVCore
import KVSharding
import KVWire

/// Finds the problems that this node knows by itself. The cluster's status judges other nodes and the network.
extension ReplicationCoordinator {
    /// How long a loss is reported.
    private static let lossMilliseconds: UInt64 = 24 * 3600 * 1000
    /// How long a loss is more than a notice, so that the cluster is not ready.
    private static let freshLossMilliseconds: UInt64 = 600_000
    /// A greater difference between clocks is reported.
    static let clockMilliseconds: Int64 = 2000

    var problems: [Problem] {
        lossProblems + missingDiskProblems + waitingProblems + minimumProblems
            + (isReplaced ? [.nodeReplaced(node)] : []) + clockProblems
            + exposures.map(Problem.exposed) + planning.problems
    }

    private var lossProblems: [Problem] {
        var shards: [RecordLoss: [Int]] = [:]
        var fresh: Set<RecordLoss> = []
        for replica in replicas {
            guard let loss = replica.view?.loss else { continue }
            let age = wall.milliseconds(since: WallTime(milliseconds: loss.wallMilliseconds))
            guard age <= Self.lossMilliseconds else { continue }
            let key = RecordLoss(nodes: loss.nodes, disks: loss.disks)
            shards[key, default: []].append(replica.shard)
            if age <= Self.freshLossMilliseconds { fresh.insert(key) }
        }
        return shards.sorted { $0.value[0] < $1.value[0] }.map { loss, numbers in
            let isAvoidable = loss.disks.isEmpty && !loss.nodes.contains(where: hasDisk)
            return .recordsLost(loss, shards: numbers, isFresh: fresh.contains(loss), isAvoidable: isAvoidable)
        }
    }

    private var missingDiskProblems: [Problem] {
        replicas.compactMap { replica in
            let nodes = replica.view.map { awaitedMissingDisks(of: $0, replica) } ?? []
            return nodes.isEmpty ? nil : .disksMissing(of: nodes, shards: [replica.shard])
        }
    }

    /// Shards that have waited for other nodes for some time.
    private var waitingProblems: [Problem] {
        var shards: [[String]: [Int]] = [:]
        for replica in replicas {
            let awaited = awaited(replica)
            guard !awaited.isEmpty, now > replica.learnedAt + times.isolation else { continue }
            shards[awaited.sorted(), default: []].append(replica.shard)
        }
        return shards.sorted { $0.value[0] < $1.value[0] }.map { .shardsWait($1, at: node, for: $0) }
    }

    static func tooFewMembers(_ view: ShardView) -> String {
        "writes are refused, since they need \(view.minMembers) members, not \(view.members.count)"
    }

    /// Only the primary reports this, because another node may have an old view.
    private var minimumProblems: [Problem] {
        var shards: [Problem: [Int]] = [:]
        for replica in replicas where isPrimary(replica) {
            guard let view = replica.view, view.hasTooFewMembers else { continue }
            let missing = (map?.members(of: replica.shard) ?? []).filter { view.member($0) == nil }.sorted()
            let problem = Problem.tooFewMembers(Self.tooFewMembers(view), shards: [], missing: missing)
            shards[problem, default: []].append(replica.shard)
        }
        return shards.sorted { $0.value[0] < $1.value[0] }.map {
            .tooFewMembers($0.summary, shards: $1, missing: $0.nodes)
        }
    }

    /// The clock that differs from most others is the wrong one. With two nodes, that cannot be decided.
    private var clockProblems: [Problem] {
        let others = peers.filter { map?.nodes[$0.name] != nil && $0.contactAt > .zero && !$0.isReported }
        let clocks = ([(name: node, ahead: Int64(0))] + others.map { ($0.name, $0.clockAhead) }).sorted {
            $0.ahead < $1.ahead
        }
        let usual = clocks[clocks.count / 2].ahead
        let wrong = clocks.filter { ($0.ahead - usual).magnitude > UInt64(Self.clockMilliseconds) }.map(\.name)
        if wrong.isEmpty { return [] }
        let groups = clocks.count == 2 ? [clocks.map(\.name).sorted()] : wrong.sorted().map { [$0] }
        return groups.map { .clockDiffers($0, limitSeconds: Self.clockMilliseconds / 1000) }
    }
}
