import ArgumentParser
import KVShardMap

/// `shardkv shardmap` creates, inspects and publishes shard maps. The logic is in KVMetadata.
struct ShardMapCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "shardmap",
        abstract: "Generate, validate, show and publish shard maps.",
        discussion: """
            A shard map is a JSON file that assigns shards to nodes. All servers and clients of a cluster use the same \
            map, and reload it when it changes.

            EXAMPLES
              shardkv shardmap make --nodes 5 --shards 10 --replicas 3 > map.json
              shardkv shardmap check map.json
              shardkv shardmap show map.json
            """,
        subcommands: [Make.self, Check.self, Show.self, Get.self, Publish.self]
    )

    /// The argument that names a subcommand's shard map file.
    struct File: ParsableArguments {
        @Argument(help: "The shard map file, or - for standard input.", completion: .file(extensions: ["json"]))
        var file: String

        func load() throws -> ShardMap {
            try ShardMapCommand.orFaults { () throws(ShardMapError) in try ShardMap(path: file) }
        }

        /// Returns the text of a valid map as it was written, which tells an omitted shard from one without nodes.
        func text() throws -> String {
            var content: [UInt8] = []
            _ = try ShardMapCommand.orFaults { () throws(ShardMapError) in try read(into: &content) }
            return try TextFile.decode(content)
        }

        /// Reads the map, and leaves the file's bytes in `content` even if they are not valid.
        func read(into content: inout [UInt8]) throws(ShardMapError) -> ShardMap {
            content = file == "-" ? try FileSnapshot.readStandardInput() : try FileSnapshot(path: file).content
            do throws(ShardMapError) { return try ShardMap(json: content) } catch { throw error.located(in: file) }
        }
    }

    /// Returns the map. If it is invalid, this prints each fault on standard error and makes the command exit with 2.
    static func orFaults(_ map: () throws(ShardMapError) -> ShardMap) throws -> ShardMap {
        do {
            return try map()
        } catch {
            StandardStream.note("\(error)")
            throw ExitCode(2)
        }
    }
}
