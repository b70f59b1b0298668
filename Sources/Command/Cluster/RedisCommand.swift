import ArgumentParser
import KVOperations
import KVRedis
import KVWire
import ShardKV

struct RedisCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "redis",
        abstract: "Manage the databases of the Redis port.",
        discussion: """
            EXAMPLES
              shardkv redis shard 1
            """,
        subcommands: [Shard.self]
    )

    struct Shard: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Spread an empty Redis database over all shards, so that it can outgrow a node.",
            discussion: """
                Keys are then placed by their hash slots, as in Redis Cluster, and a transaction or a script must stay \
                within one slot. Run this before clients connect to the database. It cannot be undone.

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
            try await options.withAccess { try await shard(using: $0) }
            if json.isOn { return try json.print(Document(database: database)) }
            try StandardStream.output.write(Array("database \(database) is sharded\n".utf8))
        }

        /// Marks the database as sharded in its layout record. The record is first set to `changing`, which blocks the
        /// database, so that no write can follow the check that it is empty. That value has a TTL, in case this command
        /// dies.
        private func shard(using access: KeyValueAccess) async throws {
            let client = access.client
            let partition = RedisPartition(whole: database)
            let key = RecordSpace.layout.prefix(in: partition)
            let sharded = Array(DatabaseLayout.sharded.rawValue.utf8)
            if try await access.get(key) == sharded { return }
            // Check before blocking too, so that a database that is in use is not interrupted.
            try await requireEmpty(partition, access)
            guard let block = try await client.setIfAbsent(key, DatabaseLayout.changing.rawValue, ttl: .seconds(30))
            else {
                throw CommandFailure("another command is sharding database \(database): retry in 30 seconds")
            }
            do {
                try await requireEmpty(partition, access)
            } catch {
                _ = try? await client.delete(key, ifVersion: block)
                throw error
            }
            guard try await client.set(key, sharded, ifVersion: block) != nil else {
                throw CommandFailure("checking database \(database) took too long, so nothing has changed: retry")
            }
        }

        private func requireEmpty(_ partition: RedisPartition, _ access: KeyValueAccess) async throws {
            for try await _ in try access.keys(withPrefix: RecordSpace.key.prefix(in: partition)) {
                throw CommandFailure(
                    "database \(database) has keys, so nothing has changed: shard an empty database, and import them there"
                )
            }
        }
    }
}
