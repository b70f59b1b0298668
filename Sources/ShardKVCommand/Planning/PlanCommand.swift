import ArgumentParser
import KVCore
import KVEventLoop
import KVNode
import KVSharding
import KVWire
import ShardKVServer

struct PlanCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "plan",
        abstract: "Show what the planner would move, and why it does not. Changes nothing.",
        discussion: """
            It plans as if no pause were in force, and as if the nodes that do not answer stayed away. The notes are \
            those of the cluster's own planner. In a cluster that follows a map file, it shows what shardkv policy \
            --mode planned would move.

            EXAMPLES
              shardkv plan
              shardkv plan --without n4       # what shardkv node remove n4 would move
              shardkv plan --shards
            """
    )

    @Option(help: ArgumentHelp("Plan as if this node were removed. May be repeated.", valueName: "node"))
    var without: [String] = []

    @Flag(help: "Print a line for each replica that moves.")
    var shards = false

    @OptionGroup var options: PolicyOptions

    func run() async throws {
        let record = try await options.open().read()
        var policy = try (record.isPlanned ? nil : record.policyKeepingMap) ?? record.plannedPolicy(or: "")
        guard let map = record.map else {
            let names = record.registrations.keys.sorted(by: NaturalOrder.precedes)
            return try StandardStream.output.write(
                "the first shard map waits until \(policy.nodeCount) nodes run and reach each other; "
                    + "registered: \(names.isEmpty ? "none" : names.joined(separator: ", "))\n"
            )
        }
        if let unknown = without.first(where: { map.nodes[$0] == nil }) {
            throw CommandFailure("there is no node \(unknown); there are \(map.nodeNames.joined(separator: ", "))")
        }
        policy.removed.formUnion(without)
        let status = try await options.status(map)
        let answers = status.statuses
        if answers.isEmpty { throw CommandFailure("no node answers: \(status.faults.joined(separator: "; "))") }
        var planner = record.planner(policy, map, status, silentNodes: .overdue)
        planner.isPaused = false
        var plan = try planner.plan()
        (plan.moves, plan.laterMoves) = ((plan.moves + plan.laterMoves).sorted { $0.shard < $1.shard }, [])

        var lines = record.isPlanned ? [] : ["the cluster follows a map file; if it were planned:"]
        let silent = status.nodes.filter { $0.status == nil }.map(\.name)
        if !silent.isEmpty { lines.append("if there is no answer from \(silent.listed) for good:") }
        lines.append(plan.moves.isEmpty ? "no replica is to move" : Plan.summary(of: plan.moves))
        if shards { lines += plan.moves.map { "shard \($0.shard): \($0.from ?? "(new)") → \($0.to ?? "(none)")" } }
        let copying = answers.flatMap(\.shards).count { $0.state == .joining }
        if copying > 0 { lines.append("\(copying) replica\(copying == 1 ? " is" : "s are") being copied") }
        let own = Problem.of(plan, policy).map(\.text)
        lines += (status.plannerNotes.filter { !own.contains($0) } + own).map { "note: \($0)" }
        try StandardStream.output.write(lines.map { $0 + "\n" }.joined())
    }
}

extension ClusterRecord {
    /// A planner that knows the nodes from one look at their status.
    func planner(_ policy: ClusterPolicy, _ map: ShardMap, _ status: ClusterStatus, silentNodes: Planner.Condition)
        -> Planner
    {
        var conditions = map.nodes.mapValues { _ in silentNodes }
        for answer in status.statuses {
            let diskFails = answer.problems.contains { Problem($0).kind == .diskFails }
            conditions[answer.node] = answer.isDraining ? .draining : diskFails ? .diskFailed : .steady
        }
        var planner = Planner(
            policy: policy,
            map: map,
            views: map.shards.map { views[$0] },
            registrations: registrations,
            conditions: conditions,
            wallMilliseconds: SteadyClock.wall.milliseconds
        )
        planner.memory = Dictionary(status.statuses.map { ($0.node, Planner.Memory($0)) }) { $1 }
        return planner
    }
}
