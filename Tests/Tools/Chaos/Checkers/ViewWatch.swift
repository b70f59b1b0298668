internal import KVHistory
internal import KVMetadata
internal import KVRegistry
internal import KVRegistryBackends
internal import KVShardMap
internal import Synchronization

/// Reads every view in the registry. Healthy nodes must stay members, and a shard may lose its records only if they
/// were in the memory of processes that have ended.
final class ViewWatch: Sendable {
    private static let replicaCount = 3

    private struct State {
        var map: ShardMap?
        var views: [Int: ShardView] = [:]
        /// When each node was last ended.
        var ends: [String: UInt64] = [:]
        /// While membership is promised: the nodes of which any one may leave a shard, and the views at the start.
        var promise: (suspects: [String], views: [Int: ShardView])?
    }

    private let location: String
    private let shape: Shape
    private let recorder: Recorder
    private let state = Mutex(State())
    private let follower = Mutex<Task<Void, Never>?>(nil)

    /// - Parameter location: of the registry, as for `--registry`.
    init(_ location: String, _ shape: Shape, _ recorder: Recorder) {
        self.location = location
        self.shape = shape
        self.recorder = recorder
    }

    /// The map in force, or nil before the first one.
    var map: ShardMap? { state.withLock { $0.map } }

    /// Whether all shards have the members that the map gives them.
    var isWhole: Bool {
        state.withLock { state in
            guard let map = state.map else { return false }
            return map.shards.allSatisfy { Set(state.views[$0]?.members.map(\.node) ?? []) == Set(map.members(of: $0)) }
        }
    }

    /// Whether no shard has this node as a member.
    func hasDropped(_ node: String) -> Bool {
        state.withLock { !$0.views.values.contains { $0.members.contains { $0.node == node } } }
    }

    func noteEnd(of node: String) { state.withLock { $0.ends[node] = recorder.now } }

    /// - Parameter suspects: from now on, only one of these may leave a shard. Nil ends that promise.
    func protectAll(but suspects: [String]?) {
        state.withLock { state in state.promise = suspects.map { ($0, state.views) } }
    }

    /// Reads the views until `stop()`. It opens the registry anew, so that it finds the generation of a rebuild.
    func start() throws {
        let registry = GenerationalRegistry(try openRegistry(location))
        follower.withLock { $0 = Task { await follow(registry) } }
    }

    func stop() async {
        let task = follower.withLock { $0.take() }
        task?.cancel()
        await task?.value
    }

    private func follow(_ registry: GenerationalRegistry) async {
        // Until its first read, the registry would show the entries of generation 0.
        while !Task.isCancelled, (try? await registry.read()) == nil { try? await Task.sleep(for: .milliseconds(100)) }
        for await snapshot in registry.changes(since: 0) {
            var changes: [String: [Int]] = [:]
            for entry in snapshot.entries {
                if entry.key == "map" { state.withLock { $0.map = try? ShardMap(json: entry.value) } }
                guard entry.key.hasPrefix("shard/"), let shard = Int(entry.key.dropFirst(6)),
                    let view = try? ShardView(json: entry.value)
                else { continue }
                let text = "members \(view.members.map(\.node)), joining \(view.joining.map(\.node))"
                changes[text, default: []].append(shard)
                state.withLock { state in
                    checkMembers(view, of: shard, state)
                    checkRecords(view, of: shard, state)
                    state.views[shard] = view
                }
            }
            for (text, shards) in changes { recorder.note("\(text): \(shards.count) shards \(shards.prefix(4))") }
        }
    }

    private func checkMembers(_ view: ShardView, of shard: Int, _ state: State) {
        guard let (suspects, views) = state.promise, let old = views[shard] else { return }
        let (before, now) = (old.members.map(\.node), view.members.map(\.node))
        // The planner may move a replica from a healthy node to the one that then fails.
        let keptCount = Self.replicaCount - (shape.replacesNodes ? 1 : 0)
        func explains(_ suspect: String?) -> Bool {
            now.count { $0 != suspect } >= min(before.count { $0 != suspect }, keptCount)
        }
        if explains(nil) || suspects.contains(where: explains) { return }
        recorder.report(.membership, "shard \(shard) lost a healthy member: \(before) became \(now)")
    }

    private func checkRecords(_ view: ShardView, of shard: Int, _ state: State) {
        guard let old = state.views[shard], view.logStart != old.logStart else { return }
        // The first view after the recovery may be among the skipped ones, but later ones keep its report of the loss.
        let hasLostRecords = view.loss != nil && view.loss != old.loss
        if shape.hasDisks, hasLostRecords {
            return recorder.report(.durability, "shard \(shard) reports a loss though its records were on disks")
        }
        // Some replicas may have ended earlier, because the watch may have skipped a view.
        guard let first = old.replicas.compactMap({ state.ends[$0.node] }).min() else {
            return recorder.report(.durability, "shard \(shard) began anew though no replica had ended: \(old)")
        }
        if hasLostRecords { recorder.add(Loss(shard: shard, span: Span(first, recorder.now))) }
    }
}
