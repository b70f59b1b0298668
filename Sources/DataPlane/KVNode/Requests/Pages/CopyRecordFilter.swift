import KVCore
import KVReplica
import KVStorage
import KVWire

/// Chooses what the page of a joining replica says of each record: nothing, its summary, or all (rule R9 of
/// docs/internals/replication.md).
struct CopyRecordFilter {
    /// What a record counts towards the page's size if it is summarized, or left out as known. The same count for both
    /// lets the two pages end at about the same place.
    private static let summarizedBytes = 64...1024

    private let copy: ShardCopy
    private let buckets: BucketSet?
    private let known: Set<UInt64>

    init(_ copy: ShardCopy) {
        self.copy = copy
        buckets = copy.buckets.isEmpty ? nil : BucketSet(bits: copy.buckets)
        known = Set(copy.known)
    }

    /// - Returns: the bytes that the record counts towards the page's size.
    func add(
        _ record: RecordView,
        of records: ShardRecords,
        to page: inout GetShardContentsResponse,
        now: MonotonicTime
    ) -> Int {
        guard record.version > copy.since, isInBuckets(record, of: records) else { return 0 }
        let bytes = record.key.count + record.value.count
        if copy.summarize || !known.isEmpty {
            let summary = RecordSummary(record, hashSeed: copy.hashSeed)
            if copy.summarize {
                page.summaries.append(summary.hash)
                page.summaries.append(summary.stamp)
            }
            if copy.summarize || known.contains(summary.id) {
                return min(max(bytes, Self.summarizedBytes.lowerBound), Self.summarizedBytes.upperBound)
            }
        }
        page.values.append(ShardValue(record, now: now))
        return bytes
    }

    private func isInBuckets(_ record: RecordView, of records: ShardRecords) -> Bool {
        guard let buckets else { return true }
        return buckets == .tombstones ? record.kind != .live : records.isInBuckets(record.key, buckets)
    }
}
