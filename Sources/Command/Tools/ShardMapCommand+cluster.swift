import ArgumentParser
import KVAdmin
import KVMetadata
import KVOperations
import KVShardMap

extension ShardMapCommand {
    struct Get: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Print the cluster's active shard map.",
            discussion: """
                EXAMPLES
                  shardkv shardmap get --url shardkv://10.0.0.1:9000 > map.json
                  shardkv shardmap get | shardkv shardmap show -
                """
        )

        @OptionGroup var options: ClientOptions

        func run() async throws {
            try await options.withSession { session throws(CommandFailure) in
                try StandardStream.output.write(try await session.mapInForce().map.json())
            }
        }
    }

    struct Publish: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Activate a shard map, and wait until the cluster is ready.",
            discussion: """
                Validates the map, activates it, and writes it to the --shardmap file. Requires the administer \
                permission or --registry. To add, remove or replace nodes without preparing a map, use shardkv node.

                A shard that is left without nodes is erased. The command asks for confirmation before it erases a \
                shard or reduces its redundancy.

                EXAMPLES
                  shardkv shardmap publish next.json --shardmap /etc/shardkv/map.json
                """
        )

        @OptionGroup var input: File
        @OptionGroup var options: ChangeOptions

        func run() async throws {
            let request = ChangePolicyRequest(shardMap: try input.text())
            try await options.cluster.withAdmin { admin in
                guard let change = try await MapChange(request, admin) else {
                    throw CommandFailure(MapPublisher.plannedRefusal)
                }
                if let result = try await options.apply(change, admin, isJSON: false) {
                    try StandardStream.output.write(result.text)
                }
            }
        }
    }
}
