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

    /// Whether one layout has any key, whether or not it is in force.
    func hasKeys(inSlots: Bool) async throws(CommandFailure) -> Bool {
        try await CommandFailure.catching {
            try await session.hasRecord(withPrefix: keyPrefix(isSharded: inSlots)) {
                RecordGroup(ofRecord: $0)?.kind == .key
            }
        }
    }
}
