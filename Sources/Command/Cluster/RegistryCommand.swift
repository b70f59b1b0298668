import ArgumentParser
import Glibc
import KVCluster
import KVSharding
import KVStatus
import KVWire
import ShardKV

struct RegistryCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "registry",
        abstract: "Repair the registry, the store of the cluster's metadata.",
        discussion: """
            EXAMPLES
              shardkv registry rebuild
            """,
        subcommands: [Rebuild.self]
    )

    struct Rebuild: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Rebuild a lost or stale registry from the nodes.",
            discussion: """
                Every node keeps a copy of the registry. This command merges those copies, and writes them to the \
                registry that the servers use, which must answer: it may be empty, or an old snapshot. The nodes may \
                be running, or restarted and waiting. Data, settings, addresses and credentials stay. The command \
                refuses while the registry is sound. It needs the permission administer.

                Each node that answers first rejects the old registry for good. A silent node cannot be made to, so \
                name it with --without only when it is switched off. If it comes back, it is refused until it joins \
                anew. After an interruption, run the command again.

                EXAMPLES
                  shardkv registry rebuild
                  shardkv registry rebuild --without n1 --without n2
                """
        )

        @Option(help: ArgumentHelp("A node that is switched off for good. May be repeated.", valueName: "node"))
        var without: [String] = []

        @Flag(help: "Do not ask for confirmation.")
        var yes = false

        @OptionGroup var json: JSONOption
        @OptionGroup var options: ClientOptions

        /// The timeout of the rebuild, and of the wait for the nodes to follow it.
        private static let timeout = Duration.seconds(60)

        private struct Document: Encodable {
            let registry: String
            let nodes: [String]
            let doubtfulShards: [Int]
        }

        func run() async throws {
            try await options.withClient { client throws(CommandFailure) in
                let map = try await options.shardMap(of: client)
                let names = options.node.map { [$0] }
                let status = await ClusterStatus.ask(client, map, nodes: names, timeout: options.plainTimeout)
                // The node with the newest map knows the most addresses.
                let nodes = status.statuses.sorted { $0.mapEpoch > $1.mapEpoch }.map(\.node)
                if !yes { try confirm(await rebuild(at: nodes, client, isConfirmed: false)) }
                let outcome = try await rebuild(at: nodes, client, isConfirmed: true)
                try await awaitNodes(outcome.nodes.filter { map.nodes[$0] != nil }, client, map)
                try json.print(
                    Document(registry: outcome.registry, nodes: outcome.nodes, doubtfulShards: outcome.doubtfulShards),
                    or: (yes ? warnings(outcome) : "") + "rebuilt \(outcome.registry) from \(outcome.nodes.listed)\n"
                )
            }
        }

        /// Has the first of these nodes that finds the registry stale rebuild it.
        private func rebuild(at nodes: [String], _ client: ShardKVClient, isConfirmed: Bool)
            async throws(CommandFailure) -> RebuildRegistryResponse
        {
            let request = RebuildRegistryRequest(without: without, isConfirmed: isConfirmed)
            var failure = CommandFailure("no node answers: see shardkv status")
            for node in nodes {
                do throws(ShardKVError) {
                    return try await client.send(request, to: node, timeout: options.timeout ?? Self.timeout)
                } catch {
                    failure = CommandFailure(error)
                    if error.code != .alreadyExists { break }
                }
            }
            throw failure
        }

        private func warnings(_ outcome: RebuildRegistryResponse) -> String {
            var text = ""
            if !without.isEmpty {
                text += """
                    \(without.listed) cannot be fenced: you assert that each is switched off, and stays off with its etcd.
                    Otherwise two clusters may serve the same keys. A node that returns can only join anew.

                    """
            }
            if !outcome.doubtfulShards.isEmpty {
                text += """
                    \(outcome.doubtfulShards.listedShards) may have taken writes that the remaining nodes never saw.
                    If so, those writes are lost. shardkv status reports this until you run shardkv recover --acknowledge.

                    """
            }
            return text
        }

        private func confirm(_ preview: RebuildRegistryResponse) throws(CommandFailure) {
            let plan = "\(preview.registry) will be rebuilt from \(preview.nodes.listed).\n"
            if !json.isOn { try StandardStream.output.write(plan + warnings(preview)) }
            guard !json.isOn, isatty(STDIN_FILENO) == 1 else {
                throw CommandFailure("nothing was changed: add --yes to confirm")
            }
            try StandardStream.output.write("Continue? Type yes: ")
            guard readLine()?.trimmingPrefix(while: { $0 == " " }) == "yes" else {
                throw CommandFailure("nothing was changed")
            }
        }

        /// Waits until the nodes use the new registry.
        private func awaitNodes(_ names: [String], _ client: ShardKVClient, _ map: ShardMap)
            async throws(CommandFailure)
        {
            let deadline = ContinuousClock.now + Self.timeout
            while true {
                let status = await ClusterStatus.ask(client, map, nodes: names, timeout: options.plainTimeout)
                let problems = status.statuses.flatMap(\.problems)
                guard let problem = problems.first(where: { $0.kind == Problem.Kind.registryFails.rawValue }) else {
                    return
                }
                guard ContinuousClock.now < deadline else {
                    throw CommandFailure(
                        "the registry is rebuilt, but \(problem.nodes.listed) cannot use it: \(problem.summary)"
                    )
                }
                try? await Task.sleep(for: .milliseconds(200))
            }
        }
    }
}
