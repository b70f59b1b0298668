import ArgumentParser
import KVAdmin
import KVMetadata
import KVOperations
import KVShardMap
import KVStatus

struct NodeCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "node",
        abstract: "Ask whether a node may stop, or remove, add or replace nodes.",
        discussion: """
            remove, add and replace need the permission administer, or --registry. If the cluster follows a map file, \
            they put a new shard map in force, and write it to the file of --shardmap.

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

        @Argument(help: ArgumentHelp("The node that is to stop. (default: this host's name)", valueName: "node"))
        var name: String?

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
            let name = name ?? ServerCommand.defaultNode
            let verdict = try await options.withAdmin { try await $0.verdict(onStopping: name, wait: wait) }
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
                cannot take the shards. It asks for confirmation if the removal reduces redundancy.

                With a map file, a shard that is already on all other nodes loses one replica. After an interruption, \
                run the command again, to take the emptied nodes out of the map.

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
            abstract: "Give a node its share of the shards.",
            discussion: """
                In a planned cluster only a node that was removed needs this, because a new one joins when it starts. \
                With a map file, a new node needs --address: start it while the command waits for it.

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
                    return try json.print(policy, or: "once it runs, a node gets its share: \(names.listed)\n")
                }
                guard let result = try await options.apply(change, admin, isJSON: json.isOn) else { return }
                try json.print(PolicyDocument(PolicyReport()), or: result.text)
            }
        }
    }

    struct Replace: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Add a node, and remove another one.",
            discussion: """
                Start the new node while the command waits for it; stop the old one afterwards. With a map file, the \
                new node needs --address, and gets the shards of the old one. If that is dead and had the only replica \
                of a shard, the shard waits for shardkv recover.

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
        @Option(help: "With a map file: where the new node listens, HOST:PORT.") var address: String?
        @Option(help: "With a map file: the new node's zone. (default: its host)") var zone: String?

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
            isDone = names.allSatisfy { result.map.nodes[$0] == nil }
            text = result.text + (isDone ? "" : "to finish: shardkv node remove \(names.joined(separator: " "))\n")
        } else {
            let removal = NodeRemoval(request, wait: options.wait, admin)
            try await removal.addSuccessors()
            let losses = try await PlacementLosses.ofRemoving(names, admin)
            try options.confirmation.require(toAccept: losses, isJSON: json.isOn)
            try await removal.remove()
            isDone = options.wait > .zero
            text = isDone ? "" : "the planner empties \(names.listed)\n"
        }
        let removed = isDone ? "removed: \(names.listed) can be stopped\n" : ""
        try json.print(RemovalDocument(nodes: names, mayStop: isDone), or: text + removed)
    }
}
