import ArgumentParser
import KVNode
import KVSharding
import KVWire
import ShardKVServer

struct NodeCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "node",
        abstract: "Remove nodes from a planned cluster, or take that back.",
        discussion: """
            A new node needs no command: it joins when it starts.

            EXAMPLES
              shardkv node remove n4
              shardkv node add n4
            """,
        subcommands: [Remove.self, Add.self]
    )

    struct Remove: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Move all shards away from nodes, and wait until they can be stopped.",
            discussion: """
                A dead node is replaced at once. A removed node gets no shards when it starts again, until shardkv node \
                add. Interrupting the command does not stop the removal.

                EXAMPLES
                  shardkv node remove n4
                  shardkv node remove n4 n5 --wait 0 --url shardkv://10.0.0.1:9000
                """
        )

        @Argument(help: ArgumentHelp("The nodes that go.", valueName: "node")) var names: [String]

        @Option(parsing: .unconditional, help: "Give up waiting after so long without progress; 0 = do not wait.")
        var wait: Duration = .seconds(600)

        @OptionGroup var options: PolicyOptions

        func run() async throws {
            let cluster = try await options.open()
            try await cluster.changePolicy { record throws(CommandFailure) in
                var policy = try record.plannedPolicy(or: "run shardkv shardmap remove")
                let known = Set(record.registrations.keys).union(record.map?.nodeNames ?? []).union(policy.removed)
                if let unknown = names.first(where: { !known.contains($0) }) {
                    let nodes = record.map?.nodeNames ?? record.registrations.keys.sorted()
                    throw CommandFailure("there is no node \(unknown); there are \(nodes.joined(separator: ", "))")
                }
                policy.removed.formUnion(names)
                try record.requireNodes(for: policy)
                return policy
            }
            guard wait > .zero else { return try StandardStream.output.write("the planner empties \(names.listed)\n") }
            try await waitUntilGone(cluster)
            try StandardStream.output.write("removed: \(names.listed) can be stopped\n")
        }

        private func waitUntilGone(_ cluster: OperatedCluster) async throws(CommandFailure) {
            var patience = Patience(wait)
            var told: [String] = []
            while true {
                let record = try await cluster.read()
                guard let map = record.map, names.contains(where: { map.nodes[$0] != nil }) else { return }
                guard record.isPlanned, record.policy?.removed.isSuperset(of: names) == true else {
                    throw CommandFailure("another command has taken the removal back")
                }
                let status = try await options.status(map)
                let left = map.shards.reduce(0) { count, shard in
                    count
                        + names.count { map.members(of: shard).contains($0) || record.views[shard]?.member($0) != nil }
                }
                // The planner's notes are a round old, so they may advise this very command.
                let command = "shardkv node remove \(names.joined(separator: " "))"
                let notes = status.plannerNotes.filter { !$0.hasSuffix(command) }
                let lines = ["\(left) replica\(left == 1 ? " is" : "s are") left on \(names.listed)"] + notes
                for line in lines where !told.contains(line) { StandardStream.note(line) }
                told = lines
                if patience.isOver(progress: status.copyProgress) {
                    throw CommandFailure(
                        "no progress for --wait; the removal goes on: \(lines.joined(separator: "; "))"
                    )
                }
                try? await Task.sleep(for: .seconds(1))
            }
        }
    }

    struct Add: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Let nodes that were removed have shards again.",
            discussion: """
                EXAMPLES
                  shardkv node add n4
                """
        )

        @Argument(help: ArgumentHelp("The nodes that come back.", valueName: "node")) var names: [String]
        @OptionGroup var options: PolicyOptions

        func run() async throws {
            try await options.open().changePolicy { record throws(CommandFailure) in
                var policy = try record.plannedPolicy(or: "run shardkv shardmap add")
                policy.removed.subtract(names)
                return policy
            }
            try StandardStream.output.write("once it runs, a node gets its share: \(names.listed)\n")
        }
    }
}

extension ClusterStatus {
    /// Why the cluster's planner does not do more.
    var plannerNotes: [String] { problems.filter { $0.kind == .plannerWaits }.map(\.text) }
}
