import ArgumentParser
import KVCluster
import KVSharding
import KVStatus
import KVWire

struct NodeCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "node",
        abstract: "Ask whether a node may stop, remove it from a planned cluster, or add it back.",
        discussion: """
            A new node needs no command: it joins when it starts. remove and add need the permission administer.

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
                The exit code is 0 if the node may stop. Otherwise it is 1, and the reasons are printed. The path \
                /may-stop of a node's admin port gives the same answer. Ask again for each node, after the one before \
                it has stopped.

                EXAMPLES
                  shardkv node may-stop n2 && systemctl restart shardkv@n2
                  shardkv node may-stop n2 --wait 10m
                """
        )

        @Argument(help: ArgumentHelp("The node that is to stop.", valueName: "node")) var name: String

        @Option(parsing: .unconditional, help: "Wait for a yes, and give up after this long without progress.")
        var wait: Duration = .zero

        @OptionGroup var json: JSONOption
        @OptionGroup var options: ClientOptions

        private struct Document: Encodable {
            let node: String
            let mayStop: Bool
            let objections: [String]
        }

        func run() async throws {
            let verdict = try await options.withClient { client throws(CommandFailure) in
                var reader = try await StatusReader(client, options, waitingUntil: nil)
                var (timeout, told) = (ProgressTimeout(wait), [String]())
                while true {
                    let status = await reader.ask()
                    guard status.map.nodes[name] != nil else {
                        throw CommandFailure(
                            "the shard map has no \(name), only \(status.map.nodeNames.joined(separator: ", ")): "
                                + "check the name; a node that was removed may stop without asking"
                        )
                    }
                    let verdict = StopVerdict(node: name, in: status)
                    if verdict.mayStop || timeout.isOver(progress: status.copyProgress) { return verdict }
                    if told.isEmpty { StandardStream.note("waiting: \(verdict.objections[0])") }
                    told = verdict.objections
                    try? await Task.sleep(for: .milliseconds(500))
                }
            }
            let document = Document(node: name, mayStop: verdict.mayStop, objections: verdict.objections)
            try json.print(document, or: verdict.text)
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

        @Argument(help: ArgumentHelp("The nodes to remove.", valueName: "node")) var names: [String]

        @Option(parsing: .unconditional, help: "Give up waiting after this long without progress; 0 does not wait.")
        var wait: Duration = .seconds(600)

        @OptionGroup var json: JSONOption
        @OptionGroup var options: PolicyOptions

        /// How long an obstacle must last before it is reported. Shorter ones, such as a node's restart, are transient.
        private static let obstacleTime = Duration.seconds(5)

        private struct Document: Encodable {
            let nodes: [String]
            let mayStop: Bool
        }

        func run() async throws {
            let (_, removal) = try await look()
            guard removal.refusal.isEmpty else { throw CommandFailure(removal.refusal) }
            guard removal.obstacles.isEmpty else {
                throw CommandFailure("nothing was changed, since \(removal.obstacles.joined(separator: "; "))")
            }
            try await options.change(ChangePolicyRequest(remove: names))
            guard wait > .zero else {
                return try json.print(
                    Document(nodes: names, mayStop: false),
                    or: "the planner empties \(names.listed)\n"
                )
            }
            try await waitUntilGone()
            try json.print(Document(nodes: names, mayStop: true), or: "removed: \(names.listed) can be stopped\n")
        }

        /// Fetches the plan for the removal. It retries for up to `obstacleTime` while the removal is blocked, a shard
        /// has no in-sync replica, or the request fails transiently.
        private func look() async throws(CommandFailure) -> (GetPlanResponse, RemovalReport) {
            let deadline = ContinuousClock.now + Self.obstacleTime
            while true {
                let isLast = ContinuousClock.now >= deadline
                do throws(CommandFailure) {
                    let plan = try await options.plan(without: names)
                    guard let removal = plan.removal else { throw CommandFailure("the node's plan lacks the removal") }
                    let isClear = removal.obstacles.isEmpty && removal.lastCopies.isEmpty
                    if isClear || isLast || !removal.refusal.isEmpty { return (plan, removal) }
                } catch { if isLast || !error.isTransient { throw error } }
                try? await Task.sleep(for: .seconds(1))
            }
        }

        private func waitUntilGone() async throws(CommandFailure) {
            var (timeout, stall, told) = (ProgressTimeout(wait), ProgressTimeout(Self.obstacleTime), [String]())
            while case (let plan, let removal) = try await look(), plan.awaitedNodes == 0 {
                guard removal.isInForce else { throw CommandFailure("another command has cancelled the removal") }
                let silent = names.filter { plan.silent.contains($0) || !plan.nodes.contains($0) }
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
                if removal.lastCopies.isEmpty, !names.contains(where: plan.nodes.contains) { return }
                let progress = CopyProgress(epoch: plan.mapEpoch, served: plan.servingReplicas, bytes: plan.copiedBytes)
                let (left, isOver) = (removal.replicasLeft, timeout.isOver(progress: progress))
                // Show the planner's notes only if progress stalls. Until then they describe transient states.
                let notes = stall.isOver(progress: progress) || isOver ? plan.notes : []
                let lines = ["\(left) replica\(left == 1 ? " is" : "s are") left on \(names.listed)"] + notes
                if isOver {
                    throw CommandFailure(
                        "no progress for --wait; the removal continues: \(lines.joined(separator: "; "))"
                    )
                }
                for line in lines where !told.contains(line) { StandardStream.note(line) }
                told = lines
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

        @Argument(help: ArgumentHelp("The nodes to add back.", valueName: "node")) var names: [String]
        @OptionGroup var json: JSONOption
        @OptionGroup var options: PolicyOptions

        func run() async throws {
            let policy = try await options.change(ChangePolicyRequest(add: names))
            try json.print(PolicyDocument(policy), or: "once it runs, a node gets its share: \(names.listed)\n")
        }
    }
}
