import ArgumentParser
import KVAdmin
import KVMetadata
import KVOperations
import KVStatus
import KVWire

struct RedisProtectCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "protect",
        abstract: "Protect a Redis database from bulk deletion, or list the protected databases.",
        discussion: """
            A protected database rejects FLUSHDB, and shardkv delete with --all or --prefix, even with --yes. While \
            any database is protected, you also cannot run FLUSHALL or publish a shard map that erases a shard. DEL \
            still works. Changing the protection requires the administer permission, and takes effect without a \
            restart.

            EXAMPLES
              shardkv redis protect
              shardkv redis protect 0
              shardkv redis protect 0 --off
            """
    )

    private struct Document: Encodable {
        let protected: [Int]
    }

    @Argument(help: "The database, from 0 to 15.")
    var database: Int?

    @Flag(help: "Allow bulk deletions again.")
    var off = false

    @OptionGroup var json: JSONOption

    @OptionGroup var options: ClientOptions

    func validate() throws {
        if let database, RedisPartition(database: database, number: 0) == nil {
            throw ValidationError("The database must be a number from 0 to 15")
        }
        if off, database == nil { throw ValidationError("--off needs a database") }
    }

    func run() async throws {
        var change = SettingsChange()
        if let database { if off { change.unprotect = [database] } else { change.protect = [database] } }
        let protected = try await options.withAdmin { try await $0.change(change).protectedDatabases }
        let list = protected.isEmpty ? "none" : protected.map(String.init).joined(separator: ", ")
        try json.print(Document(protected: protected), or: "protected databases: \(list)\n")
    }
}
