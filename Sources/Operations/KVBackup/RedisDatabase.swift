package import KVOperations
import KVRedis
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
        isSharded ? Array("{db\(number).".utf8) : RecordSpace.key.prefix(in: RedisPartition(whole: number))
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
            if error.code == .invalidArgument { return nil }
            guard error.code == .failedPrecondition else { throw CommandFailure(error) }
            return true
        }
    }

    func hasOrdinaryKeys() async throws(CommandFailure) -> Bool {
        do throws(ShardKVError) { return try await session.hasKeys(withPrefix: keyPrefix(isSharded: false)) } catch {
            throw CommandFailure(error)
        }
    }

    /// Marks an empty database as sharded in its layout record. The record is first set to `changing`, which blocks the
    /// database, so that no write can follow the check that it is empty. That value has a TTL, in case this process
    /// dies.
    package func shard() async throws(CommandFailure) {
        if (try? await isSharded()) == true { return }
        // Check before blocking too, so that a database that is in use is not interrupted.
        try await requireEmpty()
        let key = RecordSpace.layout.prefix(in: RedisPartition(whole: number))
        var change = SetRequest(key: key, value: Array(DatabaseLayout.changing.rawValue.utf8), ttlMilliseconds: 30_000)
        change.condition = .absent
        change.withVersion = true
        let block = try await write(change, or: "another command is sharding database \(number): retry in 30 seconds")
        do throws(CommandFailure) { try await requireEmpty() } catch {
            var release = DeleteRequest(key: key)
            release.condition = .version(block.version)
            _ = try? await session.write(release, timeout: session.timeouts.plain)
            throw error
        }
        change = SetRequest(key: key, value: Array(DatabaseLayout.sharded.rawValue.utf8))
        change.condition = .version(block.version)
        _ = try await write(change, or: "checking database \(number) took too long, so nothing has changed: retry")
    }

    private func write(_ request: SetRequest, or conflict: String) async throws(CommandFailure) -> MutationResponse {
        let response: MutationResponse
        do throws(ShardKVError) { response = try await session.write(request, timeout: session.timeouts.plain) } catch {
            throw CommandFailure(error)
        }
        guard response.isConditionFailed else { return response }
        var failure = CommandFailure(conflict)
        failure.isTransient = true
        throw failure
    }

    private func requireEmpty() async throws(CommandFailure) {
        guard try await hasOrdinaryKeys() else { return }
        throw CommandFailure(
            "database \(number) has keys, so nothing has changed: restore a backup into an empty sharded one, "
                + "as \"Shard a full database\" in docs/redis.md shows"
        )
    }
}
