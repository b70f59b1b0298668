import ArgumentParser
import KVBackup
import KVOperations
import KVWire

struct RedisCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "redis",
        abstract: "Manage the databases of the Redis port.",
        discussion: """
            EXAMPLES
              shardkv redis import redis://old-host:6379
              shardkv redis limit 1 2GiB
              shardkv redis shard 1
            """,
        subcommands: [RedisImportCommand.self, RedisLimitCommand.self, Shard.self]
    )

    struct Shard: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Spread an empty Redis database over all shards, so that it can outgrow a node.",
            discussion: """
                Keys are then placed by their hash slots, as in Redis Cluster, and a transaction or a script must stay \
                within one slot, or it gets CROSSSLOT. Run this before clients connect to the database. It cannot be \
                undone. To shard a database that has keys, follow "Shard a full database" in docs/redis.md.

                EXAMPLES
                  shardkv redis shard 1
                """
        )

        private struct Document: Encodable {
            let database: Int
            let sharded = true
        }

        @Argument(help: "The database, from 0 to 15.")
        var database: Int

        @OptionGroup var json: JSONOption

        @OptionGroup var options: ClientOptions

        func validate() throws {
            if RedisPartition(database: database, number: 0) == nil {
                throw ValidationError("The database must be a number from 0 to 15")
            }
        }

        func run() async throws {
            try await options.withSession { session throws(CommandFailure) in
                try await RedisDatabase(database, in: session).shard()
            }
            if json.isOn { return try json.print(Document(database: database)) }
            try StandardStream.output.write(Array("database \(database) is sharded\n".utf8))
        }
    }
}
