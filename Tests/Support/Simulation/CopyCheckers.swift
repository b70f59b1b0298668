internal import KVCore
internal import KVNode
internal import KVSharding
internal import KVWire

/// The faults and checkers of copies in one history. The cluster tells it what happens.
final class CopyCheckers {
    private unowned let cluster: SimulatedCluster
    private let sick: SickNode?
    private let person: SimulatedOperator
    private let checkers: [ShardChecker]

    /// Make it before the cluster's first map.
    init(_ scenario: Scenario, _ cluster: SimulatedCluster) {
        self.cluster = cluster
        sick = scenario.sickness.map { SickNode($0, scenario, cluster) }
        person = SimulatedOperator(scenario, cluster)
        checkers = (1...scenario.shardCount).map { ShardChecker(shard: $0, cluster) }
        cluster.copyCheckers = self
    }

    subscript(shard: Int) -> ShardChecker { checkers[shard - 1] }

    /// The recoveries of all shards, by kind.
    var recoveries: [String: Int] { checkers.reduce(into: [:]) { $0.merge($1.counts, uniquingKeysWith: +) } }

    func start() {
        sick?.start()
        person.start()
    }

    func heal() {
        sick?.stop()
        person.heal()
    }

    func note(_ map: ShardMap) { for checker in checkers { checker.note(map) } }

    func note(_ view: ShardView, of shard: Int, after old: ShardView?) {
        self[shard].note(view)
        if let old { sick?.evaluate(shard, from: old, to: view) }
    }

    /// A process has answered a request with success. That is a promise, even if the answer does not arrive.
    func note<Request: RequestMessage>(_ response: Request.Response, to request: Request, by process: SimulatedProcess)
    {
        if let copy = request as? ReplicateRequest, let receipt = response as? Receipt {
            return self[copy.shard].note(receipt, by: process.name)
        }
        guard let write = request as? any MutationRequest else { return }
        let checker = self[write.key.withUnsafeBytes { cluster.identity.routing.shard(of: $0) }]
        let call = StreamTree.Call(client: write.call.client, number: write.call.number)
        if !write.call.isNone {
            checker.noteAnswer(to: call, by: process.number)
        } else if write is SetRequest, let response = response as? MutationResponse, !response.isConditionFailed {
            checker.noteAnswer(with: response.version)
        }
    }

    /// Call it when no more writes come.
    func failures(_ map: ShardMap, isSettled: Bool) -> [String] {
        let ofShards = map.shards.compactMap { shard in
            let member = isSettled ? map.members(of: shard).first : nil
            return self[shard].firstFailure(contents: member.map { cluster.contents(of: shard, on: $0) })
        }
        return (sick?.failures ?? []) + ofShards
    }
}
