import ArgumentParser
import KVAdmin
import KVMetadata
import KVOperations
import KVPlanner
import KVShardMap
import KVWire

struct PlanCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "plan",
        abstract: "Preview the planner's shard moves, and show what delays them.",
        discussion: """
            The command changes nothing. The preview ignores any pause of the planner, and assumes that unreachable \
            nodes will not return. The notes in the output come from the cluster's running planner. If the cluster \
            uses a map file, the command shows what shardkv policy --mode planned would move. Requires the administer \
            permission.

            EXAMPLES
              shardkv plan
              shardkv plan --without n4       # what shardkv node remove n4 would move
              shardkv plan --moves
            """
    )

    @Option(help: ArgumentHelp("Plan as if this node were removed. May be repeated.", valueName: "node"))
    var without: [String] = []

    @Flag(help: "Print a line for each replica that moves.")
    var moves = false

    @OptionGroup var json: JSONOption
    @OptionGroup var options: AdminOptions

    private struct Document: Encodable {
        struct Move: Encodable {
            let shard: Int
            let from, to: String?
        }

        let planned: Bool
        let nodes, silent, notes: [String]
        let awaitedNodes, copyingReplicas: Int
        let moves: [Move]

        init(_ plan: GetPlanResponse) {
            planned = plan.isPlanned
            nodes = plan.nodes
            silent = plan.silent
            notes = plan.notes
            awaitedNodes = plan.awaitedNodes
            copyingReplicas = plan.copyingReplicas
            moves = plan.moves.map {
                Move(
                    shard: $0.shard,
                    from: $0.source.isEmpty ? nil : $0.source,
                    to: $0.target.isEmpty ? nil : $0.target
                )
            }
        }
    }

    func run() async throws {
        let plan = try await options.withAdmin { admin in
            let plan = try await admin.plan(without: without)
            if plan.isPlanned { Confirmation.warn(of: try await PlacementLosses.ofRemoving(without, admin)) }
            return plan
        }
        let document = Document(plan)
        guard plan.awaitedNodes == 0 else {
            let wait = "the first shard map waits until \(plan.awaitedNodes) nodes run and reach each other"
            let registered = plan.nodes.isEmpty ? "none" : plan.nodes.joined(separator: ", ")
            let advice = plan.nodes.count < plan.awaitedNodes ? "" : "; if they all run, read their logs"
            return try json.print(document, or: "\(wait); registered: \(registered)\(advice)\n")
        }
        if plan.silent == plan.nodes { throw CommandFailure("no node answers: see shardkv status") }
        var lines = plan.isPlanned ? [] : ["the cluster follows a map file; if it were planned:"]
        if !plan.silent.isEmpty { lines.append("if the outage of \(plan.silent.listed) is permanent:") }
        lines.append(plan.summary)
        if moves { lines += document.moves.map { "shard \($0.shard): \($0.from ?? "(new)") → \($0.to ?? "(none)")" } }
        let copying = plan.copyingReplicas
        if copying > 0 { lines.append("\(copying) replica\(copying == 1 ? " is" : "s are") being copied") }
        lines += plan.notes.map { "note: \($0)" }
        try json.print(document, or: lines.map { $0 + "\n" }.joined())
    }
}
