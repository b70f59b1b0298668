import KVRedisCommands
import KVRedisKeys
import KVWire
package import ShardKV

/// Translates between the keys and values that a command's user sees, and the cluster's records.
package enum KeyScope: Sendable, Equatable {
    /// Each record is a key.
    case native
    case redis(database: Int, isSharded: Bool)

    package func record(of key: [UInt8]) -> [UInt8] {
        guard case .redis(let database, let isSharded) = self else { return key }
        return RedisKey(key, database: database, isSharded: isSharded).record
    }

    /// Returns nil if the record is no key of this scope.
    package func key(of record: [UInt8]) -> [UInt8]? {
        if case .native = self { return record }
        guard let name = RedisKey(record: record)?.name, self.record(of: name) == record else { return nil }
        return name
    }

    /// What the records of all keys with a prefix begin with. In a sharded database, all other records do too.
    package func recordPrefix(of prefix: [UInt8]) -> [UInt8] {
        guard case .redis(let database, isSharded: true) = self else { return record(of: prefix) }
        return DatabaseTag.slotPrefix(of: database)
    }

    /// A Redis string without its header. Any other value stays as it is stored.
    package func value(of stored: [UInt8]) -> [UInt8] {
        if case .native = self { return stored }
        return stored.withUnsafeBytes { bytes in
            let (type, content) = ValueType.split(bytes)
            return type == .string ? Array(content) : stored
        }
    }

    func stored(_ value: [UInt8]) -> [UInt8] {
        if case .native = self { value } else { ValueType.stored(string: value) }
    }

    func stored(_ condition: WriteOptions.Condition) -> WriteOptions.Condition {
        if case .value(let value) = condition { .value(stored(value)) } else { condition }
    }

    func stored(_ operation: KeyOperation) -> KeyOperation {
        var operation = operation
        operation.key = record(of: operation.key)
        operation.condition = stored(operation.condition)
        if case .set(let value, let ttl, let keepsTTL) = operation.action {
            operation.action = .set(stored(value), ttl: ttl, keepsTTL: keepsTTL)
        }
        return operation
    }

    func stored(_ transaction: Transaction) -> Transaction {
        var transaction = transaction
        for (index, check) in transaction.checks.enumerated() {
            transaction.checks[index].key = record(of: check.key)
            transaction.checks[index].condition = stored(check.condition)
        }
        transaction.then = transaction.then.map(stored)
        transaction.otherwise = transaction.otherwise.map(stored)
        return transaction
    }

    func shown(_ outcome: KeyOperation.Outcome) -> KeyOperation.Outcome {
        var outcome = outcome
        outcome.value = outcome.value.map(value(of:))
        return outcome
    }

    package func shown(_ entry: Entry) -> Entry {
        Entry(value: value(of: entry.value), ttl: entry.ttl, version: entry.version)
    }
}
