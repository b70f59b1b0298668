import KVCore
import KVShardMap
import KVWire
import Testing

@testable import KVClient

/// What must hold for a plan whatever the nodes answer, and in whatever order.
@Suite struct PlanTests {
    private static let deadline: UInt64 = 1000

    private static let errors: [RPCError] = [
        refused, notReady, lost, overloaded,
        RPCError(.notFound, "not here", reason: .notHosted),
        RPCError(.internal, "broken"),
        RPCError(.aborted, "another view", reason: .wrongView),
        RPCError(.unknown, "a replica did not answer", reason: .indeterminate),
    ]

    /// Chance in the place of a cluster.
    private struct World {
        var random: SeededRandom
        var now: UInt64 = 0
        private var view: UInt64 = 10
        private(set) var route = Route(shard: 1, nodes: [NodeState("n1"), NodeState("n2")])
        /// Requests under way.
        var open: [Int] = []
        var sentCount = 0

        init(seed: Int) { random = SeededRandom(seed: UInt64(seed)) }

        var context: CallContext { CallContext(now: now, route: route, random: .system) }

        mutating func chance(_ oneIn: Int) -> Bool { Int.random(in: 0..<oneIn, using: &random) == 0 }

        mutating func changeView() {
            view += 1
            let names = ["n1", "n2", "n3"].shuffled(using: &random).prefix(Int.random(in: 1...3, using: &random))
            route = Route(shard: 1, nodes: names.map { NodeState($0) }, view: view, everyone: ["n1", "n2", "n3", "n4"])
        }

        /// One of the requests under way ends, unless the time of a wait comes first.
        mutating func ending(until time: UInt64?) -> Int? {
            if open.isEmpty || time != nil && chance(3) {
                now = max(now, min(time ?? PlanTests.deadline, PlanTests.deadline))
                return nil
            }
            now = min(now + UInt64.random(in: 0...40, using: &random), PlanTests.deadline)
            return open.remove(at: Int.random(in: 0..<open.count, using: &random))
        }
    }

    /// No replica has two requests of one read, no request is sent after the deadline, and there is an end.
    @Test(arguments: 0..<300)
    func readsKeepTheirRules(seed: Int) {
        var world = World(seed: seed)
        var plan = ReadPlan(GetRequest(key: [1]), deadline: Self.deadline, attemptMilliseconds: 250)
        var nodes: [String] = []
        for _ in 0..<10_000 {
            switch plan.next(world.context) {
            case .ask(let node, _):
                #expect(world.now < Self.deadline)
                #expect(!world.open.contains { nodes[$0] == node })
                world.open.append(nodes.count)
                nodes.append(node)
            case .replicate: Issue.record("the client does not replicate")
            case .wait(let time, _):
                #expect(time != nil || !world.open.isEmpty, "it waits for something")
                if world.chance(5) { world.changeView() }
                guard let number = world.ending(until: time) else { continue }
                let isAnswered = world.chance(4)
                let error = Self.errors.randomElement(using: &world.random)!
                let result = isAnswered ? Result.success(GetResponse(wasFound: false)) : .failure(error)
                plan.ended(number, result, world.context)
            case .end: return
            }
        }
        Issue.record("the plan does not end")
    }

    /// A call is replaced only when it certainly failed; a failure that is not in doubt means that no attempt may have
    /// happened.
    @Test(arguments: 0..<1000)
    func writesKeepTheirRules(seed: Int) {
        var world = World(seed: seed)
        let calls = CallIDs(time: TestWorld(), random: .system)
        let request = SetRequest(key: [1], value: [])
        var plan = WritePlan(
            request,
            calls: calls,
            replicates: false,
            deadline: Self.deadline,
            attemptMilliseconds: 250
        )
        var (call, isInDoubt, isTooOld, count) = (CallID.none, false, true, 0)
        for _ in 0..<10_000 {
            switch plan.next(world.context) {
            case .ask(_, let request):
                #expect(world.now < Self.deadline)
                #expect((request.call != call) == isTooOld)
                if isTooOld { #expect(request.call.firstOpen == call.number + 1 && !isInDoubt && world.open.isEmpty) }
                (call, isTooOld) = (request.call, false)
                world.open.append(count)
                count += 1
            case .replicate: Issue.record("the client does not replicate")
            case .wait(let time, _):
                #expect(time != nil || !world.open.isEmpty, "it waits for something")
                if world.chance(5) { world.changeView() }
                guard let number = world.ending(until: time) else { continue }
                let result = answer(&world)
                if case .failure(let error) = result, error.reason == .indeterminate { isInDoubt = true }
                if case .failure(let error) = result, error.reason == .tooOld { isTooOld = true }
                plan.ended(number, result, world.context)
            case .end(.success): return
            case .end(.failure(let failure)):
                #expect(failure.isIndeterminate == (isInDoubt || !world.open.isEmpty))
                return
            }
        }
        Issue.record("the plan does not end")
    }

    private func answer(_ world: inout World) -> Result<MutationResponse, RPCError> {
        switch Int.random(in: 0..<10, using: &world.random) {
        case 0: return .success(MutationResponse())
        case 1, 2: return .failure(RPCError(.failedPrecondition, "too old", reason: .tooOld))
        default: return .failure(Self.errors.randomElement(using: &world.random)!)
        }
    }
}
