import ArgumentParser
import KVBackup
import KVOperations
import KVWire

/// The option `--database` of the key commands.
struct DatabaseOption: ParsableArguments {
    @Option(
        name: .customLong("database"),
        help: ArgumentHelp("Use the keys of this Redis database, from 0 to 15.", valueName: "number")
    )
    var number: Int?

    func validate() throws {
        if let number, RedisPartition(database: number, number: 0) == nil {
            throw ValidationError("--database must be a number from 0 to 15")
        }
    }

    /// Asks the cluster for the database's layout.
    func scope(in session: ClusterSession) async throws(CommandFailure) -> KeyScope {
        guard let number else { return .native }
        guard let isSharded = try await RedisDatabase(number, in: session).isSharded() else {
            throw CommandFailure("Redis databases need a cluster with hashTags, or with one shard")
        }
        return .redis(database: number, isSharded: isSharded)
    }

    /// Runs `body` in the database's layout. Throws if that has changed meanwhile, because the records of the old
    /// layout then mean nothing to Redis clients.
    func withScope<Result>(in session: ClusterSession, _ body: (KeyScope) async throws -> Result) async throws -> Result
    {
        let before = try await scope(in: session)
        let result = try await body(before)
        guard case .redis(let number, isSharded: false) = before else { return result }
        guard let after = try? await scope(in: session) else {
            throw CommandFailure("the command ran, but database \(number) did not respond afterward: check the key")
        }
        guard after == before else {
            throw CommandFailure(
                "database \(number) was sharded while the command ran, so a write may be missing: check the key"
            )
        }
        return result
    }
}
