import ArgumentParser
import KVNode
import KVSharding
import KVWire
import ShardKVServer

struct NodeCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "node",
        abstract: "Ask whether a node may stop, remove it from a planned cluster, or take that back.",
        discussion: """
            A new node needs no command: it joins when it starts.

            EXAMPLES
              shardkv node may-stop n4
              shardkv node remove n4
              shardkv node add n4
            """,
        subcommands: [MayStop.self, Remove.self, Add.self]
    )

    struct MayStop: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "may-stop",
            abstract: "Ask whether all shards keep their minimum of members if a node stops now.",
            discussion: """
                Exit code 0 = yes; 1 = no, with the reasons. The path /may-stop of a node's admin port gives the same \
                answer. Ask again for each node, after the one before it has stopped.

                EXAMPLES
                  shardkv node may-stop n2 && systemctl restart shardkv@n2
                  shardkv node may-stop n2 --wait 10m
                """
        )

        @Argument(help: ArgumentHelp("The node that is to stop.", valueName: "node")) var name: String

        @Option(parsing: .unconditional, help: "Wait for a yes, and give up after so long without progress.")
        var wait: Duration = .zero

        @Flag(help: "Print JSON.") var json = false

        @OptionGroup var options: ClientOptions

        func run() async throws {
            let verdict = try await options.withClient { client throws(CommandFailure) in
                var reader = try await StatusReader(client, options, waitingUntil: nil)
                var (patience, told) = (Patience(wait), [String]())
                while true {
                    let status = await reader.ask()
                    guard status.map.nodes[name] != nil else {
                        throw CommandFailure(
                            "the shard map has no \(name), only \(status.map.nodeNames.joined(separator: ", ")): "
                                + "check the name; a node that was removed may stop without asking"
                        )
                    }
                    let verdict = StopVerdict(node: name, in: status)
                    if verdict.mayStop || patience.isOver(progress: status.copyProgress) { return verdict }
                    if told.isEmpty { StandardStream.note("waiting: \(verdict.objections[0])") }
                    told = verdict.objections
                    try? await Task.sleep(for: .milliseconds(500))
                }
            }
            try StandardStream.output.write(json ? "\(verdict.json)\n" : verdict.text)
            if !verdict.mayStop { throw CommandFailure("", exitCode: 1) }
        }
    }

    struct Remove: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Move all shards away from nodes, and wait until they can be stopped.",
            discussion: """
                A dead node is replaced at once. A removed node gets no shards when it starts again, until shardkv node \
                add. Interrupting the command does not stop the removal. It refuses, and says why, if the other nodes \
                cannot take the shards.

                EXAMPLES
                  shardkv node remove n4
                  shardkv node remove n4 n5 --wait 0 --url shardkv://10.0.0.1:9000
                """
        )

        @Argument(help: ArgumentHelp("The nodes that go.", valueName: "node")) var names: [String]

        @Option(parsing: .unconditional, help: "Give up waiting after so long without progress; 0 = do not wait.")
        var wait: Duration = .seconds(600)

        @OptionGroup var options: PolicyOptions

        /// An obstacle that lasts so long is no passing one, such as the restart of another node.
        private static let obstacleTime = Duration.seconds(5)

        func run() async throws {
            let cluster = try await options.open()
            let (removal, _) = try await look(at: cluster, policy: nextPolicy)
            guard removal.obstacles.isEmpty else {
                throw CommandFailure("nothing was changed, since \(removal.obstacles.joined(separator: "; "))")
            }
            try await cluster.changePolicy(nextPolicy)
            guard wait > .zero else { return try StandardStream.output.write("the planner empties \(names.listed)\n") }
            try await waitUntilGone(cluster)
            try StandardStream.output.write("removed: \(names.listed) can be stopped\n")
        }

        private func nextPolicy(_ record: ClusterRecord) throws(CommandFailure) -> ClusterPolicy {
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

        private func policyInForce(_ record: ClusterRecord) throws(CommandFailure) -> ClusterPolicy {
            guard let policy = record.policy, policy.isPlanned, policy.removed.isSuperset(of: names) else {
                throw CommandFailure("another command has taken the removal back")
            }
            return policy
        }

        /// Looks again while there are obstacles or shards without a member, for a short time.
        /// - Returns: no status if the cluster has no map.
        private func look(at cluster: OperatedCluster, policy: (ClusterRecord) throws(CommandFailure) -> ClusterPolicy)
            async throws(CommandFailure) -> (Removal, ClusterStatus?)
        {
            let deadline = ContinuousClock.now + Self.obstacleTime
            while true {
                let record = try await cluster.read()
                let policy = try policy(record)
                guard let map = record.map else { return (Removal(), nil) }
                let status = try await options.status(map)
                let removal: Removal
                do throws(ShardMapError) {
                    removal = try Removal(of: names, record.planner(policy, map, status, silentNodes: .silent))
                } catch { throw CommandFailure(error.summary) }
                let isClear = removal.obstacles.isEmpty && removal.lastCopies.isEmpty
                if isClear || ContinuousClock.now >= deadline { return (removal, status) }
                try? await Task.sleep(for: .seconds(1))
            }
        }

        private func waitUntilGone(_ cluster: OperatedCluster) async throws(CommandFailure) {
            var patience = Patience(wait)
            var told: [String] = []
            while case (let removal, let status?) = try await look(at: cluster, policy: policyInForce) {
                let silent = names.filter { name in !status.statuses.contains { $0.node == name } }
                guard removal.lastCopies.isEmpty || silent.isEmpty else {
                    throw CommandFailure(
                        "the removal is in force, but \(silent.listed) may have the last copy of "
                            + "\(removal.lastCopies.listedShards): start \(silent.listed), or if that copy is gone for "
                            + "good, run shardkv recover --without \(silent[0])"
                    )
                }
                guard removal.obstacles.isEmpty else {
                    throw CommandFailure("the removal is in force, but \(removal.obstacles.joined(separator: "; "))")
                }
                if removal.lastCopies.isEmpty, names.allSatisfy({ status.map.nodes[$0] == nil }) { return }
                // The planner's notes are a round old, so they may advise this very command.
                let command = "shardkv node remove \(names.joined(separator: " "))"
                let notes = status.plannerNotes.filter { !$0.hasSuffix(command) }
                let left = removal.replicaCount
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
