import KVCore
package import KVOperations
import KVRedisKeys
import KVWire
import ShardKV

/// A Redis database of a running cluster. Its layout is ordinary, with all keys in one shard, or sharded.
package struct RedisDatabase: Sendable {
    package let number: Int
    private let session: any TransferSession

    package init(_ number: Int, in session: any TransferSession) {
        self.number = number
        self.session = session
    }

    /// The key of the record in which `shardkv redis import` notes how far it has come.
    package static func importStateKey(of number: Int) -> [UInt8] { RedisPartition(whole: number).tag + "!import".utf8 }

    /// The prefix of the records that hold the database's keys. Those of a sharded one share it with their pages.
    package func keyPrefix(isSharded: Bool) -> [UInt8] {
        RedisKeyspace(database: number, isSharded: isSharded).recordPrefix(of: [])
    }

    /// Asks with an empty Run, which a sharded database refuses. A token for some of the database's keys may send that,
    /// but may not read the layout's record.
    /// - Returns: nil if the cluster cannot execute Redis commands, because its shard map has no hash tags.
    package func isSharded() async throws(CommandFailure) -> Bool? {
        do throws(ShardKVError) {
            let request = RunRequest(database: number, commands: [], readOnly: true)
            _ = try await session.write(request, timeout: session.timeouts.plain)
            return false
        } catch {
            // After a lost attempt the client takes any refusal for an unknown outcome, but this Run writes nothing.
            let code = error.isIndeterminate ? error.replicaFailures.last?.code : error.code
            if code == .invalidArgument { return nil }
            guard code == .failedPrecondition else { throw CommandFailure(error) }
            return true
        }
    }

    /// Whether the session's token may change the layout. It asks with a transaction that writes nothing.
    package func mayBeSharded(_ transfer: Transfer) async throws(CommandFailure) -> Bool {
        try await transfer.retry {
            do {
                let request = TransactRequest(checks: [], then: [.get(DatabaseLayout.key(of: number))])
                _ = try await session.write(request, timeout: session.timeouts.read)
                return true
            } catch let error as ShardKVError where error.code == .permissionDenied { return false }
        }
    }

    /// Whether the slots have keys that are neither in force nor the copy of an attempt at sharding. They may be the
    /// whole database, if its layout record was lost before a node had noted the layout.
    func hasUnclaimedSlots() async throws(CommandFailure) -> Bool {
        guard try await !isBeingSharded(), try await hasKeys(inSlots: true) else { return false }
        // An attempt may have begun or ended during the scan.
        guard try await !isBeingSharded() else { return false }
        return try await isSharded() != true
    }

    /// Whether the database has the marker of an unfinished attempt at sharding.
    func isBeingSharded() async throws(CommandFailure) -> Bool {
        try await CommandFailure.catching {
            try await !session.version(of: DatabaseLayout.markerKey(of: number)).isNone
        }
    }

    /// The refusal of a command that would have to choose between the keys in force and those in unclaimed slots.
    var hasBothLayouts: CommandFailure {
        CommandFailure(
            "nothing was changed: database \(number) is unsharded, but has stranded keys in hash slots too; read them "
                + "with shardkv redis stranded \(number). To make them its keys, move its other keys away and run "
                + "shardkv redis shard \(number). To give them up, add --delete to the first command"
        )
    }

    /// Whether the database exists, and its clients see no key.
    func isEmpty() async throws(CommandFailure) -> Bool {
        guard let isSharded = try await isSharded() else { return false }
        return try await !hasKeys(inSlots: isSharded)
    }

    /// Whether one layout has any key, whether or not it is in force.
    func hasKeys(inSlots: Bool) async throws(CommandFailure) -> Bool {
        try await CommandFailure.catching {
            try await session.hasRecord(withPrefix: keyPrefix(isSharded: inSlots)) {
                RecordGroup(ofRecord: $0)?.kind == .key
            }
        }
    }
}
