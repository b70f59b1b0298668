package import KVCore
import KVMembership
import KVStorage
import KVWire

/// Observes every entry (write) that a primary appends to its shard's replication log. The simulation rebuilds
/// the replication logs from these calls, and checks recoveries against them. Real servers have no observer.
///
/// It is called under the shard's lock, and must not call the node.
package protocol ReplicaObserver: Sendable {
    /// Called before the node appends its first entry in a view, a new list of the shard's replicas.
    /// - Parameters:
    ///   - logStart: the view in which the shard's replication log began.
    ///   - last: the version that the entry will follow.
    ///   - values: all live records of the node's copy.
    func willBeginView(shard: Int, logStart: UInt64, after last: Version, values: [ObservedRecord])

    func didAppend(_ entry: ObservedEntry, shard: Int)
}

package struct ObservedEntry {
    package let version: Version
    package let previous: Version
    /// The call that made the entry. The client is 0 if no call made it.
    package let call: CallID
    package let isNoOp: Bool
    /// The time to which the entry raises the cutoff of the deduplication table, or 0.
    package let callCutoff: UInt64
    package let records: [ObservedRecord]
}

package struct ObservedRecord {
    package let key: [UInt8]
    /// The value, or nil for a tombstone.
    package let value: [UInt8]?
    package let version: Version
    /// The remaining time to live, or 0 if the value never expires.
    package let ttlMilliseconds: Int64
}

extension ShardReplica {
    /// Reports an entry to the observer. The primary calls it after applying each new entry.
    @inline(never)
    func show(_ entry: ReplicationEntry, now: MonotonicTime) {
        let header = entry.header
        var records: [ObservedRecord] = []
        entry.forEachRecord { record, _ in
            var record = record
            if !record.renewed.isNone, let stored = store?.liveRecord(record.key, hash: settings.pool.hash(record.key))
            {
                record.value = stored.value
            }
            records.append(ObservedRecord(record, header.version, now: now))
        }
        let observed = ObservedEntry(
            version: header.version,
            previous: header.previous,
            call: header.call,
            isNoOp: header.flags.contains(.noOp),
            callCutoff: header.call.isNone ? header.call.began : 0,
            records: records
        )
        observer?.didAppend(observed, shard: shard)
    }

    /// Reports all live records to the observer, if there is one, before the primary's first entry in a view.
    func showCopy(logStart: UInt64, now: MonotonicTime) {
        guard let observer, let records else { return }
        observer.willBeginView(shard: shard, logStart: logStart, after: last, values: records.observedValues(now: now))
    }
}

extension ShardRecords {
    package func observedValues(now: MonotonicTime) -> [ObservedRecord] {
        var values: [ObservedRecord] = []
        var cursor: ScanCursor? = .start
        while let position = cursor {
            cursor = scan(from: position, maxBytes: 1 << 30, budget: 1 << 30) { found in
                guard found.kind == .live else { return false }
                let record = ReplicationEntry.Record(
                    key: found.key,
                    value: found.value,
                    deadline: found.expiresAt,
                    kind: .live
                )
                values.append(ObservedRecord(record, found.version, now: now))
                return true
            }
        }
        return values
    }
}

extension ObservedRecord {
    fileprivate init(_ record: ReplicationEntry.Record, _ version: Version, now: MonotonicTime) {
        self.init(
            key: Array(record.key),
            value: record.kind == .live ? Array(record.value) : nil,
            version: version,
            ttlMilliseconds: TimeToLive.remainingMilliseconds(deadline: record.deadline, now: now.milliseconds)
        )
    }
}
