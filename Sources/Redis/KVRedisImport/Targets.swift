import KVBackup
import KVMetadata
import KVOperations
import KVShardMap
import KVStatus
import KVWire
import ShardKV

/// The cluster's databases that an import writes, and its claims on them.
///
/// An import claims only an empty database. Before its first write, it stores `unfinished SOURCE` in that database's
/// state record, and at the cutover `switched SOURCE`. Each claim changes the record's version, by which an earlier run
/// that is still alive notices that it must stop. SOURCE lists all names of the source.
///
/// The record outlives FLUSHDB, so it does not prove who wrote a database's keys. It is only ever a reason to refuse.
final class Targets {
    private let session: ClusterSession
    private let transfer: Transfer
    private var sourceNames: [String]
    private let choice: RedisImport.Choice
    private let clockOffset: Int
    /// By the source's database.
    private var claims: [Int: (database: TargetDatabase, version: Entry.Version)] = [:]

    init(_ session: ClusterSession, _ transfer: Transfer, sourceNames: [String], choice: RedisImport.Choice) async {
        self.session = session
        self.transfer = transfer
        self.sourceNames = sourceNames
        self.choice = choice
        clockOffset = Int(await ClusterTime(session).offset)
    }

    /// The source's databases whose targets this run has claimed.
    var claimed: [Int] { claims.keys.sorted() }

    /// Adds the names that the source has got by a failover to the claims.
    func addSourceNames(_ names: [String]) async throws {
        let added = names.filter { !sourceNames.contains($0) }
        if added.isEmpty { return }
        sourceNames += added
        try await mark("unfinished")
    }

    /// Throws if an earlier import of this source has switched, or may have left keys in a chosen database.
    ///
    /// This includes databases that are now empty at the source, where leftover keys would undo the source's deletes.
    func checkEarlierImports() async throws {
        for database in choice.databases.isEmpty
            ? Array(0..<RedisPartition.databaseCount) : choice.databases.keys.sorted()
        where isOwn(try await state(of: database), "unfinished", database) {
            _ = try await inspect(database)
        }
    }

    /// Returns the target of a database, without writing to it. Throws if it has keys.
    /// - Returns: nil if the cluster has no such database.
    func inspect(_ database: Int) async throws -> (database: TargetDatabase, state: Entry?)? {
        let number = number(of: database)
        guard number < RedisPartition.databaseCount else { return nil }
        guard let isSharded = try await transfer.retry({ try await RedisDatabase(number, in: session).isSharded() })
        else {
            throw CommandFailure("Redis databases need a cluster with hashTags, or with one shard")
        }
        let target = TargetDatabase(
            number: number,
            isSharded: isSharded,
            routing: try await transfer.retry { try await session.shardMap() }.routing,
            session: session,
            transfer: transfer,
            clockOffset: clockOffset
        )
        let state = try await state(of: database)
        if try await target.versions(limit: 1).isEmpty { return (target, state) }
        throw CommandFailure(
            "database \(number) of the cluster has keys, and an import needs an empty database: choose one with "
                + "--database \(database):OTHER, or see \(RedisImport.restartGuide)"
        )
    }

    /// Returns the target of a database for writing, or nil if the cluster has no such database.
    func claim(_ database: Int) async throws -> TargetDatabase? {
        if let claim = claims[database] { return claim.database }
        // A write whose outcome is unknown may have changed the record, so each attempt looks at it again.
        try await transfer.retry {
            guard let (target, state) = try await inspect(database) else { return }
            let condition: WriteOptions.Condition = state.map { .version($0.version) } ?? .absent
            claims[database] = (target, try await set("unfinished", database, if: condition))
        }
        return claims[database]?.database
    }

    /// Throws if another run has claimed the database since.
    func checkClaim(on database: Int) async throws {
        if try await state(of: database)?.version != claims[database]?.version { throw takenOver(database) }
    }

    /// Throws if `shardkv redis protect` forbids repeating a bulk deletion of `count` keys of the source's database.
    func requireUnprotected(_ database: Int, toDelete count: Int) async throws {
        let protected = try await transfer.retry { () async throws -> [Int] in
            let status = await session.status(of: try await session.shardMap())
            if let settings = status.settings { return settings.protectedDatabases }
            var failure = CommandFailure("UNAVAILABLE: no node reports its settings")
            failure.isTransient = true
            throw failure
        }
        guard protected.contains(number(of: database)) else { return }
        throw CommandFailure(
            "the source has lost \(count) keys at once, as in a flush, but database \(number(of: database)) is "
                + "protected against bulk deletions; the import has stopped, and the cluster may now have the only "
                + "copy of those keys. If the deletion was intended, see \(RedisImport.restartGuide)"
        )
    }

    func markSwitched() async throws { try await mark("switched") }

    private func mark(_ stage: String) async throws {
        for (database, claim) in claims {
            try await checkClaim(on: database)
            let version = try await transfer.retry {
                let state = try await KeyValueAccess(session).getEntry(stateKey(database))
                if let state, state.value == text(stage, database) { return state.version }
                return try await set(stage, database, if: .version(claim.version))
            }
            claims[database]?.version = version
        }
    }

    private func number(of database: Int) -> Int { choice.target(of: database) }
    private func stateKey(_ database: Int) -> [UInt8] { RedisDatabase.importStateKey(of: number(of: database)) }

    private func text(_ stage: String, _ database: Int) -> [UInt8] {
        Array("\(stage) \(sourceNames.joined(separator: "\t")) db\(database)".utf8)
    }

    /// Whether a state record says that an import of this source has reached the stage.
    private func isOwn(_ state: Entry?, _ stage: String, _ database: Int) -> Bool {
        let text = String(decoding: state?.value ?? [], as: UTF8.self)
        let (start, end) = ("\(stage) ", " db\(database)")
        guard text.hasPrefix(start), text.hasSuffix(end) else { return false }
        let names = text.dropFirst(start.count).dropLast(end.count).split(separator: "\t")
        return names.contains { sourceNames.contains(String($0)) }
    }

    /// Reads a state record. Throws if the writers have switched from this source.
    private func state(of database: Int) async throws -> Entry? {
        let state = try await transfer.retry { try await KeyValueAccess(session).getEntry(stateKey(database)) }
        guard isOwn(state, "switched", database) else { return state }
        throw CommandFailure(
            "the cutover from \(sourceNames[0]) to database \(number(of: database)) is already complete, so another "
                + "import would undo the writes made since then; if that was a rehearsal, see "
                + "\(RedisImport.restartGuide)"
        )
    }

    private func set(_ stage: String, _ database: Int, if condition: WriteOptions.Condition) async throws
        -> Entry.Version
    {
        let version = try await KeyValueAccess(session).set(
            stateKey(database),
            text(stage, database),
            ttl: nil,
            if: condition
        )
        guard let version else { throw takenOver(database) }
        return version
    }

    private func takenOver(_ database: Int) -> CommandFailure {
        CommandFailure("another import has taken over database \(number(of: database))")
    }
}
