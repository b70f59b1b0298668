import ArgumentParser
import KVPlanner
import KVShardMap

extension ShardMapCommand {
    struct Make: ParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Make a shard map and print it.",
            discussion: """
                Nodes are named n1, n2, … and listen on consecutive ports. The replicas of a shard go to different \
                zones and hosts. All nodes get equally many replicas and primaries.

                EXAMPLES
                  shardkv shardmap make --nodes 5 --shards 10 --replicas 3 > map.json
                  shardkv shardmap make --nodes 9 --shards 30 --replicas 1 --max-replicas 3
                  shardkv shardmap make --nodes 3 --shards 9 --replicas 2 --base-port 7000
                  shardkv shardmap make --nodes 3 --shards 64 --replicas 2 --address 10.0.0.1,10.0.0.2,10.0.0.3
                """
        )

        @Option(parsing: .unconditional, help: "How many nodes.")
        var nodes: Int

        @Option(parsing: .unconditional, help: "How many shards; fixed for the life of the cluster.")
        var shards: Int

        @Option(parsing: .unconditional, help: "How many nodes host each shard.")
        var replicas: Int

        @Option(parsing: .unconditional, help: "Give each shard a random number of nodes from --replicas to this.")
        var maxReplicas: Int?

        @Flag(help: "Give shard i the nodes i, i+1, … in turn, if that spreads it over the zones and hosts.")
        var stripe = false

        @Option(help: "One host, or several with commas. The nodes are spread over them round-robin.")
        var address = ShardMapGenerator.defaultAddress

        @Option(help: "The zones of the hosts, with commas. They repeat if there are more hosts.")
        var zones: String?

        @Option(parsing: .unconditional, help: "The port of each host's first node; its next ones have the next ports.")
        var basePort = ShardMapGenerator.defaultBasePort

        @Option(help: "The map's version, which must grow with each change. (default: the file's modification time)")
        var epoch: UInt64?

        @Option(help: "Repeat the random choices of an earlier run with this number.")
        var seed: UInt64?

        func run() throws {
            var generator = ShardMapGenerator(
                nodes: nodes,
                shards: shards,
                replicas: replicas,
                maxReplicas: maxReplicas,
                stripe: stripe,
                address: address,
                basePort: basePort,
                epoch: epoch
            )
            generator.zones = zones
            var random = SeededRandom(seed: seed ?? .random(in: .min ... .max))
            let map = try ShardMapCommand.orFaults { () throws(ShardMapError) in try generator.generate(using: &random)
            }
            try StandardStream.output.write(map.json())
        }
    }
}
