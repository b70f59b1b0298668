import ArgumentParser
import KVAdmin
import KVMetadata
import KVOperations

struct RegistryCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "registry",
        abstract: "Repair the registry, which stores the cluster's metadata.",
        discussion: """
            EXAMPLES
              shardkv registry rebuild
            """,
        subcommands: [Rebuild.self, PrepareEtcd.self]
    )

    struct Rebuild: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Rebuild a lost or stale registry from the nodes.",
            discussion: """
                Every node keeps a copy of the registry. This command merges the copies and writes the result to the \
                registry that the servers use. That registry must be reachable, and can be empty or restored from an \
                old snapshot. The nodes can be running, or waiting after a restart. Data, settings and credentials are \
                preserved. The command refuses to rebuild a healthy registry. Requires the administer permission.

                If node addresses have changed, pass the current addresses with --url, in any order, or with \
                --shardmap. Each node must authenticate at that address with its name and the cluster secret.

                First, each reachable node permanently stops accepting the old registry. An unreachable node cannot do \
                so. Therefore, pass a node to --without only if it is powered off. If that node returns, it is \
                rejected until it joins as a new node. You must also pass any node that restarted with a missing or \
                damaged disk, which abandons the data on that disk. If the command is interrupted, run it again.

                EXAMPLES
                  shardkv registry rebuild
                  shardkv registry rebuild --url shardkv://10.0.1.1,10.0.1.2,10.0.1.3
                  shardkv registry rebuild --without n1 --without n2
                """
        )

        @Option(help: ArgumentHelp("A node whose disk is permanently lost. May be repeated.", valueName: "node"))
        var without: [String] = []

        @OptionGroup var confirmation: Confirmation
        @OptionGroup var json: JSONOption
        @OptionGroup var options: ClientOptions

        private struct Document: Encodable {
            let registry: String
            let nodes: [String]
            let doubtfulShards: [Int]
        }

        func run() async throws {
            try await options.connector().withAddresses { access in
                let rebuild = try await RegistryRebuild(without: without, access)
                if !confirmation.isGiven { try confirm(await rebuild.preview()) }
                let outcome = try await rebuild.run()
                try json.print(
                    Document(registry: outcome.registry, nodes: outcome.nodes, doubtfulShards: outcome.doubtfulShards),
                    or: (confirmation.isGiven ? warnings(outcome) : "")
                        + "rebuilt \(outcome.registry) from \(outcome.nodes.listed)\n"
                )
            }
        }

        private func warnings(_ outcome: RebuildRegistryResponse) -> String {
            var text = ""
            let silent = without.filter { !outcome.nodes.contains($0) }
            if !silent.isEmpty {
                text += """
                    \(silent.listed) cannot be fenced: you must ensure that each is powered off, and stays off \
                    along with its etcd member.
                    Otherwise two clusters may serve the same keys. A node that returns can only join as a new node.

                    """
            }
            if !outcome.doubtfulShards.isEmpty {
                text += """
                    \(outcome.doubtfulShards.listedShards) may have accepted writes that the remaining nodes never saw.
                    If so, those writes are lost. shardkv status reports this until you run \
                    shardkv recover --acknowledge.

                    """
            }
            return text
        }

        private func confirm(_ preview: RebuildRegistryResponse) throws(CommandFailure) {
            let plan = "\(preview.registry) will be rebuilt from \(preview.nodes.listed).\n"
            if !json.isOn { try StandardStream.output.write(plan + warnings(preview)) }
            try confirmation.require(isJSON: json.isOn)
        }
    }
}
