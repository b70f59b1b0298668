import ArgumentParser
import KVPlanner
import KVShardMap

extension ShardMapCommand {
    struct Make: ParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Generate a shard map and print it.",
            discussion: """
                Nodes are named n1, n2, … and listen on consecutive ports. The replicas of a shard are placed in \
                different zones and on different hosts. Replicas and primaries are distributed evenly over the nodes.

                EXAMPLES
                  shardkv shardmap make --nodes 5 --shards 10 --replicas 3 > map.json
                  shardkv shardmap make --nodes 9 --shards 30 --replicas 1 --max-replicas 3
                  shardkv shardmap make --nodes 3 --shards 9 --replicas 2 --base-port 7000
                  shardkv shardmap make --nodes 3 --shards 64 --replicas 2 --address 10.0.0.1,10.0.0.2,10.0.0.3
                """
        )

        @Option(parsing: .unconditional, help: "The number of nodes.")
        var nodes: Int

        @Option(parsing: .unconditional, help: "The number of shards. It cannot be changed later.")
        var shards: Int

        @Option(parsing: .unconditional, help: "The replication factor: the number of nodes that store each shard.")
        var replicas: Int

        @Option(
            parsing: .unconditional,
            help: "Give each shard a random number of replicas between --replicas and this value."
        )
        var maxReplicas: Int?

        @Flag(help: "Assign shard i to nodes i, i+1, …, provided that this spreads the shard over zones and hosts.")
        var stripe = false

        @Option(help: "Comma-separated hosts. Nodes are assigned to the hosts round-robin.")
        var address = ShardMapGenerator.defaultAddress

        @Option(help: "Comma-separated zones, one per host. The list repeats if there are more hosts than zones.")
        var zones: String?

        @Option(
            parsing: .unconditional,
            help: "The port of the first node on each host. Further nodes use consecutive ports."
        )
        var basePort = ShardMapGenerator.defaultBasePort

        @Option(
            help: "The map's version, which must increase with each change. (default: the file's modification time)"
        )
        var epoch: UInt64?

        @Option(help: "The random seed, for reproducing an earlier run.")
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
