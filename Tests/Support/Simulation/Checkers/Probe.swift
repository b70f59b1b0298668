internal import KVHistory
internal import KVMembership
internal import KVShardMap
internal import KVWire

/// A checker's own calls in a cluster whose faults have ended. It asks any node, as a generated stub does.
final class Probe {
    /// What has become of a request so far.
    final class Answer<Response> {
        fileprivate(set) var result: Result<Response, RPCError>?

        var response: Response? { try? result?.get() }
        var isFailure: Bool { result != nil && response == nil }
    }

    /// Longer than any wait that a checker accepts, so that a server which forgets a waiter is noticed.
    static let waitMilliseconds = 8000

    let cluster: SimulatedCluster
    var random: SeededRandom
    let nodes: [String]
    private let verdict: Verdict
    private var viewCount = 0

    init(_ scenario: Scenario, _ cluster: SimulatedCluster, _ verdict: Verdict) {
        self.cluster = cluster
        self.verdict = verdict
        nodes = scenario.nodes
        random = SeededRandom.stream(72, of: scenario.seed)
    }

    /// How long a waiting call may take once it can be answered. That covers a commit, and the way through other nodes.
    var promptMilliseconds: UInt64 { 150 + cluster.times.lease }

    func anyNode() -> String { nodes.randomElement(using: &random)! }

    /// Begins a check.
    func begin() { viewCount = cluster.viewCount }

    func count(_ promise: Promise) { verdict.count(promise) }

    /// Reports a finding, unless a view has changed since the check began. That may delay or repeat answers.
    func report(_ symptom: Finding.Symptom, _ text: String) {
        if cluster.viewCount == viewCount { verdict.report(symptom, text) }
    }

    /// Sends a request. `then` gets its response, if there is one.
    func start<Request: RequestMessage>(
        _ request: Request,
        at node: String,
        then: @escaping (Request.Response) -> Void = { _ in }
    ) -> Answer<Request.Response> {
        let answer = Answer<Request.Response>()
        cluster.send(request, from: "watcher", to: node, isRouted: true, timeoutMilliseconds: 12_000) {
            [unowned cluster] result in
            cluster.log("\(node) answers \(request) with \(result)")
            answer.result = result
            if let response = answer.response { then(response) }
        }
        return answer
    }

    /// Sends a request, and lets time pass until it has ended. Returns nil if it has failed.
    func call<Request: RequestMessage>(_ request: Request, at node: String) -> Request.Response? {
        let answer = start(request, at: node)
        _ = cluster.run(atMost: 12_000) { answer.result != nil }
        return answer.response
    }
}
