internal import KVWire
internal import Synchronization

/// The calls that wait for a newer view of their shards.
final class ViewSearch: Sendable {
    private struct State {
        var lastPlace = 0
        /// By shard, then by place.
        var waiting: [Int: [Int: @Sendable () -> Void]] = [:]
        /// The shards for which nodes are being asked.
        var asking: Set<Int> = []
        /// By shard: when `refreshView` may ask again, in milliseconds.
        var refreshAt: [Int: UInt64] = [:]
    }

    private let state = Mutex(State())

    /// - Returns: the place to leave, and whether the caller is to begin asking.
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

    /// Whether to ask once more.
    func goesOn(_ shard: Int) -> Bool {
        state.withLock { state in
            if state.waiting[shard] != nil { return true }
            state.asking.remove(shard)
            return false
        }
    }

    /// The shard has a newer view: lets all go on, in the order in which they began to wait.
    func found(_ shard: Int) {
        let waiting = state.withLock { $0.waiting[shard]?.sorted { $0.key < $1.key } ?? [] }
        for (_, wake) in waiting { wake() }
    }

    /// True at most once in `interval` for each shard.
    func mayRefresh(_ shard: Int, now: UInt64, interval: UInt64) -> Bool {
        state.withLock { state in
            guard now >= state.refreshAt[shard] ?? 0 else { return false }
            state.refreshAt[shard] = now + interval
            return true
        }
    }
}

extension ClusterClient {
    /// Asks one node after the other for a newer view of a shard, now and then, for as long as any call waits for one.
    /// - Parameter wake: is called whenever there is one.
    /// - Returns: what ends the wait.
    func lookForView(of shard: Int, _ wake: @escaping @Sendable () -> Void) -> @Sendable () -> Void {
        let (place, begins) = viewSearch.join(shard, wake)
        if begins { askForView(of: shard, round: 0) }
        return { self.viewSearch.leave(shard, place) }
    }

    /// Asks a node for a shard's view, unless that was done a moment ago. No call waits for the answer.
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
            if case .success(let view) = result { self.learn(view) }
            let wait = RetryWait.milliseconds(attempt: round, self.random)
            _ = self.time.after(milliseconds: wait) { self.askForView(of: shard, round: round + 1) }
        }
    }

    /// The nodes to ask for a shard's view: the other members, and then all other nodes. It skips the primary, for
    /// which the calls wait, and nodes that did not answer lately.
    private func viewSources(of shard: Int) -> [String] {
        guard let route = routing.withLock({ $0.route(of: shard) }) else { return [] }
        let nodes = Array(route.members.dropFirst()) + route.others
        let well = nodes.filter { !self.nodes.isEjected($0) }
        return well.isEmpty ? nodes + route.members.prefix(1) : well
    }

    /// Takes in a view that a server told.
    func learn(_ view: View) {
        for member in view.members + view.joining { sender.learn(member) }
        guard routing.withLock({ $0.learn(view) }) else { return }
        viewSearch.found(view.shard)
        noticeAddresses(in: view)
    }
}
