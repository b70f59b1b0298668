import ArgumentParser
import KVAdmin
import KVCore
import KVMetadata
import KVOperations
import KVShardMap
import KVStatus

struct NodeCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "node",
        abstract: "Add, remove or replace nodes, or check whether one can stop.",
        discussion: """
            The remove, add and replace subcommands require the administer permission or --registry. If the cluster \
            uses a map file, they activate a new shard map and write it to the --shardmap file.

            EXAMPLES
              shardkv node may-stop n4
              shardkv node remove n4
              shardkv node add n4
              shardkv node replace n2 n4
            """,
        subcommands: [MayStop.self, Remove.self, Add.self, Replace.self]
    )

    struct MayStop: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "may-stop",
            abstract: "Check whether a node can stop without blocking writes.",
            discussion: """
                A node can stop if every shard keeps its minimum of in-sync replicas. In that case the command exits \
                with code 0. Otherwise it prints the reasons and exits with code 1. The /may-stop endpoint of the \
                admin port gives the same result. To stop several nodes, check each node after the previous one has \
                stopped.

                EXAMPLES
                  shardkv node may-stop n2 && systemctl restart shardkv@n2
                  shardkv node may-stop n2 --wait 10m
                """
        )

        @Argument(help: ArgumentHelp("The node to check. (default: this host's name)", valueName: "node"))
        var name: String?

        @Option(parsing: .unconditional, help: "Wait until the node can stop. Fail after this long without progress.")
        var wait: Duration = .zero

        @OptionGroup var json: JSONOption
        @OptionGroup var options: ClientOptions

        private struct Document: Encodable {
            let node: String
            let mayStop: Bool
            let objections: [String]
        }

        func run() async throws {
            let name = name ?? ServerCommand.defaultNode
            let verdict = try await options.withAdmin { try await $0.verdict(onStopping: name, wait: wait) }
            let document = Document(node: name, mayStop: verdict.mayStop, objections: verdict.objections)
            try json.print(document, or: verdict.text)
            if !verdict.mayStop { throw CommandFailure("", exitCode: 1) }
        }
    }

    struct Remove: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Move all shards off nodes, and wait until the nodes can be stopped.",
            discussion: """
                The replicas of a dead node are replaced immediately. If a removed node restarts, it receives no \
                shards until you run shardkv node add. Interrupting the command does not cancel the removal. The \
                command fails with an explanation if the remaining nodes cannot take the shards, and asks for \
                confirmation if the removal reduces redundancy.

                With a map file, a shard that is already on all remaining nodes loses one replica. If the command is \
                interrupted, run it again to remove the empty nodes from the map.

                EXAMPLES
                  shardkv node remove n4
                  shardkv node remove n4 n5 --wait 0 --url shardkv://10.0.0.1:9000
                """
        )

        @Argument(help: ArgumentHelp("The nodes to remove.", valueName: "node")) var names: [String]
        @OptionGroup var json: JSONOption
        @OptionGroup var options: ChangeOptions

        func run() async throws {
            try await options.cluster.withAdmin { admin in
                try await NodeCommand.remove(ChangePolicyRequest(remove: names), admin, options, json)
            }
        }
    }

    struct Add: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Add nodes, and move a share of the shards to them.",
            discussion: """
                In a planned cluster, new nodes join automatically, so you need this command only for a node that you \
                removed earlier. With a map file, specify --address for a new node, and start the node while the \
                command is waiting.

                EXAMPLES
                  shardkv node add n4
                  shardkv node add n6 --address 10.0.0.6:9000 --shardmap /etc/shardkv/map.json
                """
        )

        @Argument(help: ArgumentHelp("The nodes to add.", valueName: "node")) var names: [String]
        @OptionGroup var place: Place
        @OptionGroup var json: JSONOption
        @OptionGroup var options: ChangeOptions

        func run() async throws {
            let request = place.request(adding: names)
            try await options.cluster.withAdmin { admin in
                guard let change = try await options.mapChange(request, admin) else {
                    let policy = PolicyDocument(try await admin.call(request))
                    return try json.print(
                        policy,
                        or: "the planner will assign shards to these nodes once they are running: \(names.listed)\n"
                    )
                }
                guard let result = try await options.apply(change, admin, isJSON: json.isOn) else { return }
                try json.print(PolicyDocument(PolicyReport()), or: result.text)
            }
        }
    }

    struct Replace: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Replace a node with a new one.",
            discussion: """
                Start the new node while the command is waiting, and stop the old node after the command finishes. \
                With a map file, the new node requires --address and takes over the old node's shards. If the old node \
                is dead and had the only replica of a shard, the shard is unavailable until you run shardkv recover.

                EXAMPLES
                  shardkv node replace n2 n6
                  shardkv node replace n2 n6 --address 10.0.0.6:9000 --shardmap /etc/shardkv/map.json
                """
        )

        @Argument(help: "The node to remove.") var old: String
        @Argument(help: "The name of the new node.") var new: String
        @OptionGroup var place: Place
        @OptionGroup var json: JSONOption
        @OptionGroup var options: ChangeOptions

        func run() async throws {
            let request = place.request(adding: [new], removing: [old])
            try await options.cluster.withAdmin { try await NodeCommand.remove(request, $0, options, json) }
        }
    }

    /// Where a new node is. Only a map file needs this, because in a planned cluster a node registers itself.
    struct Place: ParsableArguments {
        @Option(help: "The new node's HOST:PORT. Requires a map file.") var address: String?
        @Option(help: "The new node's zone. Requires a map file. (default: the node's host)") var zone: String?

        func request(adding names: [String], removing old: [String] = []) -> ChangePolicyRequest {
            ChangePolicyRequest(remove: old, add: names, address: address ?? "", zone: zone ?? "")
        }
    }

    private struct RemovalDocument: Encodable {
        let nodes: [String]
        let mayStop: Bool
    }

    /// Carries out a request that removes nodes, and prints whether they can be stopped.
    private static func remove(
        _ request: ChangePolicyRequest,
        _ admin: Admin,
        _ options: ChangeOptions,
        _ json: JSONOption
    ) async throws {
        let names = request.remove
        let (isDone, text): (Bool, String)
        if let change = try await options.mapChange(request, admin) {
            guard let result = try await options.apply(change, admin, isJSON: json.isOn) else { return }
            // A node that an earlier map has dropped may still hold replicas. A wait outlasts those.
            var mayHoldReplicas = options.wait == .zero && names.contains { change.current.nodes[$0] == nil }
            if mayHoldReplicas, let removal = try? await admin.plan(without: names).removal {
                mayHoldReplicas = removal.replicasLeft > 0 || !removal.lastCopies.isEmpty
            }
            isDone = !mayHoldReplicas && names.allSatisfy { result.map.nodes[$0] == nil }
            text = result.text + (isDone ? "" : "to finish: shardkv node remove \(names.quotedForShell)\n")
        } else {
            let removal = NodeRemoval(request, wait: options.wait, admin)
            try await removal.addSuccessors()
            let losses = try await PlacementLosses.ofRemoving(names, admin)
            try options.confirmation.require(toAccept: losses, isJSON: json.isOn)
            try await removal.remove()
            isDone = options.wait > .zero
            text = isDone ? "" : "the planner is moving all shards off \(names.listed)\n"
        }
        let removed = isDone ? "removed: \(names.listed) can be stopped\n" : ""
        try json.print(RemovalDocument(nodes: names, mayStop: isDone), or: text + removed)
    }
}
