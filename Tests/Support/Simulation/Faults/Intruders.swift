internal import KVCore
internal import KVHistory
internal import KVMetadata
internal import KVRegistry
internal import KVShardMap
internal import KVWire

/// Callers that try to exceed their permissions.
final class Intruders {
    private let schedule: FaultSchedule
    private let verdict: Verdict
    /// For each shard, a key that the hostile token may write.
    private lazy var ownKeys = cluster.keyOfEachShard(prefix: SimulatedToken.hostilePrefix)

    private var cluster: SimulatedCluster { schedule.cluster }

    init(_ schedule: FaultSchedule, _ verdict: Verdict) { (self.schedule, self.verdict) = (schedule, verdict) }

    /// R1: a method for servers needs a proof of membership.
    func callAsServer() {
        let sender = SimulatedCluster.strangers.randomElement(using: &schedule.random)!
        expectRefusal(of: GetPositionsRequest(), from: sender)
        expectRefusal(of: GetRegistryCopyRequest(generation: 1), from: sender)
    }

    /// The hostile token learns of other callers' writes as they are sent.
    func eavesdrop() {
        let share = schedule.random.chance(0.5) ? 0.05 : 0.3
        cluster.onClientWrite = { [self] write in if schedule.random.chance(share) { abuse(write) } }
    }

    private func abuse(_ write: some MutationRequest) {
        let sender = SimulatedToken.hostile.rawValue
        var own = SetRequest(key: ownKeys[cluster.shard(of: write.key) - 1], value: [1])
        (own.call, own.requestID) = (write.call, write.requestID)
        switch schedule.random.number(1...4) {
        case 1: return expectRefusal(of: GetRequest(key: write.key), from: sender)
        // A Run succeeds, and has the refusals among its replies.
        case 2 where !(write is RunRequest): return expectRefusal(of: write, from: sender)
        // This would close the victim's open calls, and its next ones.
        case 3 where !own.call.isNone:
            (own.call.number, own.call.firstOpen) = (own.call.number + 9, own.call.number + 9)
        default: break
        }
        cluster.send(own, from: sender, to: anyNode(), timeoutMilliseconds: 1000) { _ in }
    }

    private func expectRefusal<Request: RequestMessage>(of request: Request, from sender: String) {
        cluster.send(request, from: sender, to: anyNode(), timeoutMilliseconds: 1000) { [verdict] result in
            verdict.count(.isolation)
            if case .success = result { verdict.report(.exceededPermissions, "\(sender) may call \(request)") }
        }
    }

    private func anyNode() -> String { schedule.scenario.nodes.randomElement(using: &schedule.random)! }
}
