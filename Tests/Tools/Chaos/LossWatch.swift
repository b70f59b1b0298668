internal import KVHistory
internal import KVRegistry
internal import KVSharding
internal import Synchronization

/// Watches the registry for shards that lost their memory because all their replicas ended.
final class LossWatch: Sendable {
    private let registry: any Registry
    private let recorder: Recorder
    private let hasDisks: Bool
    private let state = Mutex(State())

    private struct State {
        var views: [Int: ShardView] = [:]
        var faults: [String] = []
        /// When each node was last ended.
        var ends: [String: UInt64] = [:]
    }

    init(_ registry: any Registry, _ recorder: Recorder, hasDisks: Bool) {
        self.hasDisks = hasDisks
        self.registry = registry
        self.recorder = recorder
    }

    var faults: [String] { state.withLock { $0.faults } }

    func ended(_ node: String) { state.withLock { $0.ends[node] = recorder.now } }

    func run() async {
        for await snapshot in registry.changes(since: 0) {
            for entry in snapshot.entries where entry.key.hasPrefix("shard/") {
                guard let shard = Int(entry.key.dropFirst(6)), let view = try? ShardView(json: entry.value) else {
                    continue
                }
                state.withLock { take(view, of: shard, &$0) }
            }
        }
    }

    private func take(_ view: ShardView, of shard: Int, _ state: inout State) {
        defer { state.views[shard] = view }
        guard let old = state.views[shard], view.streamStart != old.streamStart else { return }
        // The first view after the recovery may be among the skipped ones, but later ones keep its report of the loss.
        let hasLostRecords = view.loss != nil && view.loss != old.loss
        if hasDisks, hasLostRecords {
            return state.faults.append("shard \(shard) reports a loss though its records were on disks")
        }
        // Some replicas may have ended earlier, because the watch may have skipped a view.
        let ends = old.replicas.compactMap { state.ends[$0.node] }
        guard let first = ends.min() else {
            return state.faults.append("shard \(shard) lost its memory though none of its replicas had ended: \(old)")
        }
        let remains: Loss.Remains = hasLostRecords ? .nothing : .all
        recorder.add(Loss(shard: shard, span: Span(first, recorder.now), remains: remains))
    }
}
