import ArgumentParser
import KVCluster
import KVSharding

extension ShardMapCommand {
    struct Get: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Print the shard map that is in force.",
            discussion: """
                EXAMPLES
                  shardkv shardmap get --url shardkv://10.0.0.1:9000 > map.json
                  shardkv shardmap get | shardkv shardmap show -
                """
        )

        @OptionGroup var options: ClientOptions

        func run() async throws {
            try await options.withClient { client throws(CommandFailure) in
                try StandardStream.output.write(try await options.mapInForce(client).map.json())
            }
        }
    }

    struct Publish: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Activate a shard map, and wait until the cluster is ready with it.",
            discussion: """
                Checks the map, and replaces the file that the servers follow (--shardmap), or writes it to their \
                registry.

                EXAMPLES
                  shardkv shardmap publish next.json --shardmap /etc/shardkv/map.json
                """
        )

        @OptionGroup var input: File
        @OptionGroup var change: MapChange

        func run() async throws {
            let map = try input.load()
            try await change.run { _ throws(ShardMapError) in [map] }
        }
    }

    struct Replace: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Move all shards of a node to a new one, and remove the old one.",
            discussion: """
                Start the new node while the command waits for it; stop the old one afterwards. If the old one is dead \
                and had the only replica of a shard, that shard waits for shardkv recover.

                EXAMPLES
                  shardkv shardmap replace n2 n6 --address 10.0.0.6:9000
                """
        )

        @Argument(help: "The node to remove.") var old: String
        @Argument(help: "The name of the new node.") var new: String
        @Option(help: "Where the new node listens, HOST:PORT.") var address: ListenAddress
        @Option(help: "The new node's zone. (default: its host)") var zone: String?
        @OptionGroup var change: MapChange

        func run() async throws {
            try await change.run { map throws(ShardMapError) in
                let moved = try map.replacing(old, by: new, at: address.node, zone: zone)
                return [moved, try moved.dropping(old)]
            }
        }
    }

    struct Add: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Give a new node its share of the shards.",
            discussion: """
                Start the node while the command waits for it.

                EXAMPLES
                  shardkv shardmap add n6 --address 10.0.0.6:9000
                """
        )

        @Argument(help: "The name of the new node.") var node: String
        @Option(help: "Where the new node listens, HOST:PORT.") var address: ListenAddress
        @Option(help: "The new node's zone. (default: its host)") var zone: String?
        @OptionGroup var change: MapChange

        func run() async throws {
            try await change.run { map throws(ShardMapError) in [try map.adding(node, at: address.node, zone: zone)] }
        }
    }

    struct Remove: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Move the shards of a node to the others, and remove it.",
            discussion: """
                Stop the node afterwards. A shard that is already on all other nodes loses one replica.

                EXAMPLES
                  shardkv shardmap remove n6
                """
        )

        @Argument(help: "The node to remove.") var node: String
        @OptionGroup var change: MapChange

        func run() async throws {
            try await change.run { map throws(ShardMapError) in
                let moved = try map.emptying(node)
                return [moved, try moved.dropping(node)]
            }
        }
    }
}

extension ListenAddress {
    fileprivate var node: NodeAddress { NodeAddress(host: host, port: Int(port)) }
}
