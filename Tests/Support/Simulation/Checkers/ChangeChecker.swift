internal import KVCore
internal import KVWire

/// Checks in a healthy cluster that a write wakes every watch of its key. A server that forgot one would go unnoticed
/// by the history's watcher, whose next request finds the change anyway.
///
/// The watches begin now or after a version. They must report each later change of the key, and no earlier one.
struct ChangeChecker {
    /// One watch, which sends its cursor back until it is stopped.
    private final class Watch {
        let node: String
        private let probe: Probe
        private(set) var request: WatchRequest
        /// The reported values, with nil for a delete.
        private(set) var values: [[UInt8]?] = []
        private var answer: Probe.Answer<WatchResponse>?
        private var isStopped = false

        init(_ request: WatchRequest, _ probe: Probe) {
            self.request = request
            self.probe = probe
            node = probe.anyNode()
            self.request.waitMilliseconds = Probe.waitMilliseconds
        }

        var hasBegun: Bool { !request.cursor.isEmpty }
        var hasFailed: Bool { answer?.isFailure == true }

        func poll() {
            answer = probe.start(request, at: node) { [self] response in
                if isStopped || response.beginAgain { return }
                for change in response.changes {
                    let value = change.deleted ? nil : change.value
                    // A watch of a prefix may repeat a change if the journal is too short.
                    if !request.isPrefix || values.last != .some(value) { values.append(value) }
                }
                request.cursor = response.cursor
                poll()
            }
        }

        func stop() { isStopped = true }
    }

    private static let prefix = Array("changing".utf8)
    private static let key = prefix + [UInt8(ascii: "1")]

    let probe: Probe

    func check() {
        probe.begin()
        let first = SetRequest(key: Self.key, value: [1], withVersion: true)
        guard let version = probe.call(first, at: probe.anyNode())?.version else { return }
        let requests = [
            WatchRequest(key: Self.key), WatchRequest(key: Self.key, after: version),
            WatchRequest(key: Self.prefix, isPrefix: true),
        ]
        let watches = requests.map { Watch($0, probe) }
        defer { for watch in watches { watch.stop() } }
        for watch in watches { watch.poll() }
        guard probe.cluster.run(atMost: probe.promptMilliseconds, until: { watches.allSatisfy(\.hasBegun) }) else {
            return
        }
        probe.cluster.run(milliseconds: 20)
        guard probe.call(SetRequest(key: Self.key, value: [2]), at: probe.anyNode()) != nil, expect([[2]], in: watches),
            probe.call(DeleteRequest(key: Self.key), at: probe.anyNode()) != nil, expect([[2], nil], in: watches)
        else { return }
        probe.count(.promptChanges)
    }

    private func expect(_ values: [[UInt8]?], in watches: [Watch]) -> Bool {
        _ = probe.cluster.run(atMost: probe.promptMilliseconds) { watches.allSatisfy { $0.values == values } }
        guard let watch = watches.first(where: { $0.values != values }) else { return true }
        if watch.hasFailed { return false }
        let kind = watch.request.isPrefix ? "prefix" : "key"
        probe.report(.lateChange, "a watch of a \(kind) at \(watch.node) has reported \(watch.values), not \(values)")
        return false
    }
}
