import ArgumentParser
import KVPlanner
import KVShardMap

extension ShardMapCommand {
    struct Show: ParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Show the nodes, shards and balance of a shard map.",
            discussion: """
                EXAMPLES
                  shardkv shardmap show map.json
                  shardkv shardmap show --names map.json
                  shardkv shardmap make --nodes 3 --shards 9 --replicas 2 | shardkv shardmap show -
                """
        )

        @Flag(help: "Print only the node names, one per line.")
        var names = false

        @OptionGroup var input: File

        @OptionGroup var json: JSONOption

        private struct Node: Encodable {
            let name: String
            let address: String?
            let zone: String?
            let shards: [Int]
        }

        private struct Document: Encodable {
            let hashTags: Bool
            let nodes: [Node]
            /// The members of each shard, beginning with shard 1.
            let shards: [[String]]
        }

        func run() throws {
            let map = try input.load()
            var hosted: [String: [Int]] = [:]
            for shard in map.shards { for name in map.members(of: shard) { hosted[name, default: []].append(shard) } }
            let list = map.nodeNames.map {
                Node(name: $0, address: map.nodes[$0]?.description, zone: map.zones[$0], shards: hosted[$0] ?? [])
            }
            try json.print(
                Document(hashTags: map.hashTags, nodes: list, shards: map.shards.map { map.members(of: $0) }),
                or: names ? map.nodeNames.map { $0 + "\n" }.joined() : ShardMapReport(map).text
            )
        }
    }
}
