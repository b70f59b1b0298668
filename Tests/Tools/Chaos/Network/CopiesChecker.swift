internal import KVRegistry
internal import KVSharding
internal import Synchronization

/// The checker "Copies": while one node is faulty, the healthy ones stay members. It reads the views in the registry.
final class CopiesChecker: Sendable {
    struct Verdict {
        /// Of all shards and views.
        var fewestHealthyMembers = NetworkPlan.replicaCount
        /// For each shard that lost a healthy member, the first such view.
        var complaints: [Int: String] = [:]
    }

    private struct State {
        var members: [Int: [String]] = [:]
        var membersBefore: [Int: [String]] = [:]
        /// Empty = no run is checked.
        var suspects: [String] = []
        var verdict = Verdict()
    }

    private let state = Mutex(State())
    /// How many healthy members a shard must keep, if it had so many.
    private let keptCount: Int

    /// - Parameter isPlanned: the planner may move a replica from a healthy node to the one that then fails.
    init(isPlanned: Bool) { keptCount = NetworkPlan.replicaCount - (isPlanned ? 1 : 0) }

    /// Runs until its task is cancelled.
    func watch(_ registry: any Registry, _ recorder: Recorder) async {
        for await snapshot in registry.changes(since: 0) {
            for entry in snapshot.entries where entry.key.hasPrefix("shard/") {
                guard let shard = Int(entry.key.dropFirst(6)), let view = try? ShardView(json: entry.value) else {
                    continue
                }
                let members = view.members.map(\.node)
                recorder.note("shard \(shard): members \(members), joining \(view.joining.map(\.node))")
                state.withLock { take(members, of: shard, &$0) }
            }
        }
    }

    /// Whether all shards have all their members.
    var isWhole: Bool {
        state.withLock { $0.members.values.count { $0.count >= NetworkPlan.replicaCount } == NetworkPlan.shardCount }
    }

    /// - Parameter suspects: any one of them may leave a shard.
    func begin(suspects: [String]) {
        state.withLock { ($0.suspects, $0.membersBefore, $0.verdict) = (suspects, $0.members, Verdict()) }
    }

    func end() -> Verdict {
        state.withLock { state in
            state.suspects = []
            return state.verdict
        }
    }

    private func take(_ members: [String], of shard: Int, _ state: inout State) {
        state.members[shard] = members
        let before = state.membersBefore[shard] ?? []
        let counts = state.suspects.map { suspect in
            (now: members.count { $0 != suspect }, before: before.count { $0 != suspect })
        }
        guard let healthy = counts.map(\.now).max() else { return }
        state.verdict.fewestHealthyMembers = min(state.verdict.fewestHealthyMembers, healthy)
        guard counts.allSatisfy({ $0.now < min($0.before, keptCount) }) else { return }
        if state.verdict.complaints[shard] == nil {
            state.verdict.complaints[shard] = "shard \(shard) lost a healthy member: \(before) became \(members)"
        }
    }
}
