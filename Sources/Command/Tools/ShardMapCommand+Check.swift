import ArgumentParser
import KVPlanner
import KVShardMap
import KVStatus

extension ShardMapCommand {
    struct Check: ParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Validate a shard map, and report each error with its location.",
            discussion: """
                The exit code is 0 if the map is valid. Otherwise the command prints each error on standard error and \
                exits with code 2. It also lists the shards that would be unavailable if one host or zone failed, and \
                warns about unknown fields, which servers and clients ignore.

                EXAMPLES
                  $ shardkv shardmap check map.json
                  map.json: valid: 5 nodes, 10 shards, 3 replicas each

                  $ shardkv shardmap check broken.json
                  broken.json: shards."9": shard 9 is outside 1…4
                  broken.json: shards."1"[2]: unknown node "n9"
                """
        )

        @OptionGroup var input: File

        @OptionGroup var json: JSONOption

        private struct Document: Encodable {
            let valid: Bool
            var faults: [String] = []
            var notes: [String] = []
        }

        func run() throws {
            var content: [UInt8] = []
            let result = Result { () throws(ShardMapError) in try input.read(into: &content) }
            let warnings = ShardMap.unknownFields(in: content).map { "\($0)" }
            for warning in warnings { StandardStream.note("warning: \(input.file): \(warning)") }
            if case .failure(let error) = result {
                try json.print(Document(valid: false, faults: error.faults.map { "\($0)" }, notes: warnings))
            }
            let map = try ShardMapCommand.orFaults { () throws(ShardMapError) in try result.get() }
            var notes = map.exposures.map { Problem.exposed($0).text }
            if map.numShards > ShardMap.maxNewShards {
                notes.append("a new cluster can have at most \(ShardMap.maxNewShards) shards")
            }
            let text = "\(input.file): valid: \(ShardMapReport(map).summary)\n" + notes.map { "note: \($0)\n" }.joined()
            try json.print(Document(valid: true, notes: warnings + notes), or: text)
        }
    }
}
