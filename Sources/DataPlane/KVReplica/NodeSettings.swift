package import KVCore
package import KVMetadata
package import KVRedisKeys
package import KVRegistry
package import KVServerProtocol
import KVShardMap
import KVStatus
import KVWire
import Synchronization

/// The cluster's settings as this node last read them from the registry. Any thread reads a setting without a lock.
package final class NodeSettings: Sendable {
    private struct Known {
        var value: ClusterSettings
        var revision: UInt64 = 0
        var fault: String?
    }

    private final class Database: Sendable {
        let slackMilliseconds = Atomic(0)
        let limitBytes = Atomic(0)
        /// The least size of the database that was seen since the limit was set.
        let leastUsedBytes = Atomic(Int.max)
    }

    /// The size limit of a client's request. It leaves room for a stored key that exceeds a lowered limit.
    package let requestLimit = RequestLimit(bytes: 0)
    /// The sharded databases of the settings, and those of which the node has learned in another way.
    package let shardedDatabases = ShardedDatabases()

    private let known: Mutex<Known>
    private let maxKeyBytes = Atomic(0)
    private let maxValueBytes = Atomic(0)
    private let storedKeyBytes = Atomic(0)
    private let storedValueBytes = Atomic(0)
    private let hasDatabaseLimits = Atomic(false)
    private let databases = (0..<RedisPartition.databaseCount).map { _ in Database() }

    package init(_ value: ClusterSettings) {
        known = Mutex(Known(value: value))
        publish(value)
    }

    /// The limits of new writes.
    @inline(__always)
    package var limits: Limits {
        Limits(maxKeyBytes: maxKeyBytes.load(ordering: .relaxed), maxValueBytes: maxValueBytes.load(ordering: .relaxed))
    }

    /// Upper bounds on the sizes of stored keys and values. They exceed `limits` after a limit has been lowered.
    @inline(__always)
    package var storedLimits: Limits {
        Limits(
            maxKeyBytes: storedKeyBytes.load(ordering: .relaxed),
            maxValueBytes: storedValueBytes.load(ordering: .relaxed)
        )
    }

    /// The size limit of a response or of a message between nodes. Any stored record fits within it.
    package var maxResponseBytes: Int { min(storedLimits.maxPayloadBytes, Limits.largestPayloadBytes) }

    /// Whether any Redis database has a memory limit.
    @inline(__always) var limitsDatabases: Bool { hasDatabaseLimits.load(ordering: .relaxed) }

    /// The most bytes that a Redis database may take at this node, or 0 if it has no limit.
    package func limit(ofDatabase database: Int) -> Int { databases[database].limitBytes.load(ordering: .relaxed) }

    /// By how much a renewed key of a Redis database may outlive its TTL, or 0 if renewals are exact.
    func slackMilliseconds(ofDatabase database: Int) -> Int {
        databases[database].slackMilliseconds.load(ordering: .relaxed)
    }

    /// Notes the size of a Redis database, and returns the least one that was noted under its present limit.
    func leastUsedBytes(ofDatabase database: Int, noting bytes: Int) -> Int {
        databases[database].leastUsedBytes.min(bytes, ordering: .relaxed).newValue
    }

    package var value: ClusterSettings { known.withLock { $0.value } }

    /// Why the registry's newest value is not in force, or nil if it is.
    package var fault: String? { known.withLock { $0.fault } }

    package var report: SettingsReport { known.withLock { SettingsReport($0.value, revision: $0.revision) } }

    /// The write that adds these sharded databases to the registry's settings, or nil if it has them.
    package func change(noting databases: [Int]) -> RegistryChange? {
        known.withLock { known in
            guard known.revision > 0, !databases.allSatisfy(known.value.shardedDatabases.contains) else { return nil }
            let value = known.value.noting(shardedDatabases: databases)
            return RegistryChange(key: ClusterSettings.key, expected: known.revision, value: value.json)
        }
    }

    /// Applies the cluster's settings if `entries` contains a newer revision of them.
    package func take(_ entries: [RegistryEntry]) {
        for entry in entries where entry.key == ClusterSettings.key {
            known.withLock { known in
                guard entry.revision > known.revision else { return }
                do throws(RegistryValueError) {
                    known = Known(value: try ClusterSettings(json: entry.value), revision: entry.revision)
                    publish(known.value)
                } catch { known.fault = error.description }
            }
        }
    }

    private func publish(_ value: ClusterSettings) {
        let limits = value.limits
        let stored = value.storedLimits
        storedKeyBytes.store(stored.maxKeyBytes, ordering: .relaxed)
        storedValueBytes.store(stored.maxValueBytes, ordering: .relaxed)
        maxKeyBytes.store(limits.maxKeyBytes, ordering: .relaxed)
        maxValueBytes.store(limits.maxValueBytes, ordering: .relaxed)
        for (number, database) in databases.enumerated() {
            database.slackMilliseconds.store(value.databaseSlacks[number] ?? 0, ordering: .relaxed)
            let bytes = value.databaseLimits[number] ?? 0
            guard database.limitBytes.exchange(bytes, ordering: .relaxed) != bytes else { continue }
            database.leastUsedBytes.store(.max, ordering: .relaxed)
        }
        value.shardedDatabases.forEach(shardedDatabases.insert)
        hasDatabaseLimits.store(!value.databaseLimits.isEmpty, ordering: .relaxed)
        let request = Limits(maxKeyBytes: stored.maxKeyBytes, maxValueBytes: limits.maxValueBytes)
        requestLimit.bytes = min(request.maxPayloadBytes, Limits.largestPayloadBytes)
    }
}
