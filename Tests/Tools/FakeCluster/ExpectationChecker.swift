import KVCore

/// Compares what the client did during a command with what the scenario expects.
struct ExpectationChecker {
    /// The client's reply, or nil if it printed nothing.
    let reply: [UInt8]?
    /// The command's, in the order of their arrival.
    let requests: [FakeCluster.Request]
    let store: FakeStore
    /// The nodes' clock at the reply.
    let clock: UInt64

    /// Returns the violation of an expectation, or nil if it is met.
    func fault(_ check: ClientExpectation.Check) -> String? {
        switch check {
        case .reply(let expected):
            return reply == expected ? nil : "the reply is \(shown(reply))"
        case .fails(let codes):
            let isExpected = codes.contains { code in reply?.starts(with: "ERROR \(code)".utf8) ?? false }
            return isExpected ? nil : "the reply is \(shown(reply))"
        case .asked(let nodes, let events, let range):
            let count = matching(nodes, events).count
            return range.contains(count) ? nil : "\(count) requests came; \(story)"
        case .eachOnce(let events):
            let asked = matching(.any, events).map(\.node)
            return Set(asked).count == asked.count ? nil : "a node was asked again; \(story)"
        case .calls(let range):
            let count = Set(requests.filter(\.event.isWrite).map(\.call)).count
            return range.contains(count) ? nil : "\(count) call ids came; \(story)"
        case .waited(let nodes, let events, let milliseconds):
            return waitFault(matching(nodes, events), milliseconds)
        case .timeout(let events, let most):
            let wrong = matching(.any, events).first { !(1...most).contains($0.timeoutMilliseconds) }
            return wrong.map { "a request to \($0.node) tells a timeout of \($0.timeoutMilliseconds) ms" }
        case .stored(let key, let value):
            let present = store.value(of: key, clock: clock)
            return present == value ? nil : "the cluster holds \(shown(present))"
        }
    }

    /// A node that answered late was asked again early all the same if the client had given up: only what came after
    /// the answer counts.
    private func waitFault(_ requests: [FakeCluster.Request], _ milliseconds: Int64) -> String? {
        for (index, request) in requests.enumerated() {
            guard let answeredAt = request.answeredAt,
                let next = requests[(index + 1)...].first(where: {
                    $0.node == request.node && $0.arrivedAt >= answeredAt
                })
            else { continue }
            // Both clocks count whole milliseconds.
            let waited = Int64(next.arrivedAt - answeredAt)
            if waited + 1 < milliseconds { return "\(request.node) was asked again after \(waited) ms" }
        }
        return nil
    }

    private func matching(_ nodes: NodeSelector, _ events: Set<NodeEvent>) -> [FakeCluster.Request] {
        // A search for a view may still go on from the command before.
        let first = requests.first { $0.event != .view }?.node
        return requests.filter { events.contains($0.event) && nodes.contains($0.node, first: first) }
    }

    /// All that came, to find out why.
    private var story: String {
        guard !requests.isEmpty else { return "nothing came" }
        let start = requests[0].arrivedAt
        return requests.map { request in
            var told = "\(request.event.rawValue) at \(request.node) after \(request.arrivedAt - start) ms"
            if request.event.isWrite { told += " as call \(request.call.number)" }
            return told
        }.joined(separator: ", ")
    }

    private func shown(_ bytes: [UInt8]?) -> String {
        bytes.map { String(decoding: $0, as: UTF8.self).debugDescription } ?? "missing"
    }
}
