internal import KVWire
internal import Synchronization

/// Tracks the calls that wait for a newer view of their shard. A view lists a shard's current replicas and primary.
final class ViewSearch: Sendable {
    private struct State {
        var lastPlace = 0
        /// The closures that wake the waiting calls, by shard and then by the handle from `join`.
        var waiting: [Int: [Int: @Sendable () -> Void]] = [:]
        /// The shards whose views are being polled.
        var asking: Set<Int> = []
        /// By shard: when `refreshView` may ask again, in milliseconds.
        var refreshAt: [Int: UInt64] = [:]
    }

    private let state = Mutex(State())

    /// Registers a call that waits for a newer view of the shard.
    /// - Returns: a handle for `leave`, and whether the caller must start polling for the view.
    func join(_ shard: Int, _ wake: @escaping @Sendable () -> Void) -> (place: Int, begins: Bool) {
        state.withLock { state in
            state.lastPlace += 1
            state.waiting[shard, default: [:]][state.lastPlace] = wake
            return (state.lastPlace, state.asking.insert(shard).inserted)
        }
    }

    func leave(_ shard: Int, _ place: Int) {
        state.withLock { state in
            state.waiting[shard]?[place] = nil
            if state.waiting[shard]?.isEmpty == true { state.waiting[shard] = nil }
        }
    }

    /// Returns whether any call still waits for the shard's view. If none does, polling is marked as stopped.
    func goesOn(_ shard: Int) -> Bool {
        state.withLock { state in
            if state.waiting[shard] != nil { return true }
            state.asking.remove(shard)
            return false
        }
    }

    /// Wakes the calls that wait for a newer view of the shard, in the order in which they began to wait.
    func found(_ shard: Int) {
        let waiting = state.withLock { $0.waiting[shard]?.sorted { $0.key < $1.key } ?? [] }
        for (_, wake) in waiting { wake() }
    }

    /// Rate-limits background requests: returns true at most once per `interval` for each shard.
    func mayRefresh(_ shard: Int, now: UInt64, interval: UInt64) -> Bool {
        state.withLock { state in
            guard now >= state.refreshAt[shard] ?? 0 else { return false }
            state.refreshAt[shard] = now + interval
            return true
        }
    }
}

extension ClusterClient {
    /// Polls the nodes in turn, with backoff, for a newer view of a shard, for as long as any call waits for one.
    /// - Parameter wake: is called whenever a newer view arrives.
    /// - Returns: a closure that cancels the wait.
    func lookForView(of shard: Int, _ wake: @escaping @Sendable () -> Void) -> @Sendable () -> Void {
        let (place, begins) = viewSearch.join(shard, wake)
        if begins { askForView(of: shard, round: 0) }
        return { self.viewSearch.leave(shard, place) }
    }

    /// Asks a node for a shard's view, at most once per `attemptMilliseconds`. No call waits for the answer.
    func refreshView(of shard: Int, from node: String) {
        guard viewSearch.mayRefresh(shard, now: time.monotonicMilliseconds, interval: attemptMilliseconds) else {
            return
        }
        let timeout = UInt32(clamping: attemptMilliseconds)
        _ = sender.start(GetViewRequest(shard: shard), to: node, timeoutMilliseconds: timeout) { result in
            if case .success(let view) = result { self.learn(view) }
        }
    }

    private func askForView(of shard: Int, round: Int) {
        guard viewSearch.goesOn(shard) else { return }
        let viewSources = viewSources(of: shard)
        let node = viewSources[round % viewSources.count]
        let timeout = UInt32(clamping: attemptMilliseconds)
        _ = sender.start(GetViewRequest(shard: shard), to: node, timeoutMilliseconds: timeout) { result in
            if case .success(let view) = result { self.learn(view, isCallFailing: true) }
            let wait = RetryWait.milliseconds(attempt: round, self.random)
            _ = self.time.after(milliseconds: wait) { self.askForView(of: shard, round: round + 1) }
        }
    }

    /// The nodes to ask for a shard's view: its members other than the primary, and then all other nodes. The primary,
    /// which the calls are already waiting for, and ejected (failing) nodes are included only if no other node remains.
    private func viewSources(of shard: Int) -> [String] {
        guard let route = routing.withLock({ $0.route(of: shard) }) else { return [] }
        let nodes = Array(route.members.dropFirst()) + route.others
        let well = nodes.filter { !self.nodes.isEjected($0) }
        return well.isEmpty ? nodes + route.members.prefix(1) : well
    }

    /// Stores a view that a server has reported, and wakes the waiting calls if it is new.
    /// - Parameter isCallFailing: whether the known view has just failed a call, so that an older one may replace it.
    func learn(_ view: View, isCallFailing: Bool = false) {
        for member in view.members + view.joining { sender.learn(member) }
        let now = time.monotonicMilliseconds
        let isNew = routing.withLock { routing in
            isCallFailing ? routing.learn(view, timeout: 4 * attemptMilliseconds, now: now) : routing.learn(view)
        }
        guard isNew else { return }
        viewSearch.found(view.shard)
        noticeAddresses(in: view)
    }
}
