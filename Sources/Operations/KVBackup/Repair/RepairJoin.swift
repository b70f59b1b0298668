import KVCore
import KVDiskLog
import KVMetadata
import KVOperations
import KVRedisKeys
import KVShardMap
import KVWire

/// Decides what a repair does with each key (rule B8 of docs/internals/change-capture.md). It joins the backed-up
/// records with the cluster's keys. Both are partitioned by hash, so it keeps only two bits for each record in memory.
final class RepairJoin {
    /// What to do with a record of the backups.
    enum Action: UInt8 {
        case skip
        /// The cluster lacks the key.
        case recreate
        /// The cluster has an older value.
        case replace
        /// The key stays as it is, and the operator is told.
        case report
    }

    /// The action for each `RepairPlan.Source.ordinal`.
    struct Actions: Sendable {
        private var bits: [UInt8]

        init(count: Int) { bits = Array(repeating: 0, count: count / 4 + 1) }

        subscript(ordinal: Int) -> Action {
            get { Action(rawValue: bits[ordinal / 4] >> (ordinal % 4 * 2) & 3) ?? .skip }
            set { bits[ordinal / 4] |= newValue.rawValue << (ordinal % 4 * 2) }
        }
    }

    /// A record of the backups, or a tombstone in the cluster. Times are in milliseconds since 1970.
    private struct Entry: BitwiseCopyable {
        let key: KeyDigest
        let version: Version
        /// For a value, when it expires, or 0. For a tombstone, a time at which it existed.
        let time: UInt64
        let ordinal: Int
        let shard: Int32
        let isDeleted: Bool
        /// The index of the shard's part that has lost it, or nil.
        let part: UInt8?
        /// Bit N is set if the record is in the base of the shard's part N.
        let bases: UInt16
    }

    /// A value in the cluster, by its key and shard in the backups.
    private struct ClusterKey: BitwiseCopyable {
        let key: KeyDigest
        let shard: Int
        let version: Version
    }

    /// All that is known of one key.
    private struct History {
        var shard = 0
        /// The newest record of each kind.
        var lost: Entry?
        var lostValue: Entry?
        var keptValue: (version: Version, deadline: UInt64)?
        var keptTombstone: (version: Version, time: UInt64)?
        var bases: UInt16 = 0
        var isInCluster = false
    }

    /// How late a deadline in a backup may be.
    private static let deadlineSlackMilliseconds: UInt64 = 1000

    private(set) var actions: Actions
    /// When the last backup with a lost change ended, or nil if there is none.
    private(set) var lastChange: UInt64?
    /// The Redis databases with a selected record, and those that were sharded when their layout's shard was lost.
    private(set) var databases: Set<Int> = []
    private(set) var shardedDatabases: Set<Int> = []
    /// Whether the backups or the cluster have a selected key in the shards to repair.
    private(set) var hasSelectedKeys = false
    /// The size of the roots and pages of all large collections.
    private(set) var pageBytes = 0

    private let plan: RepairPlan
    private let now: UInt64
    private let entries: SpillBuckets<Entry>
    private let clusterKeys: SpillBuckets<ClusterKey>

    /// Reads the backups.
    /// - Parameter keyCount: about how many keys and tombstones the cluster has in the shards to repair.
    init(_ plan: RepairPlan, selecting selection: KeySelection, keyCount: Int, now: UInt64) throws(CommandFailure) {
        let bucketCount = (plan.recordCount + keyCount) / NewestRecords.bucketSize + 1
        self.plan = plan
        self.now = now
        actions = Actions(count: plan.recordCount)
        entries = SpillBuckets(count: bucketCount)
        clusterKeys = SpillBuckets(count: bucketCount)
        try plan.read { add($0, from: $1, selection) }
    }

    var bucketCount: Int { entries.count }

    private func add(_ record: LogRecord, from source: RepairPlan.Source, _ selection: KeySelection) {
        let parts = plan.parts[source.shard] ?? []
        let part = plan.part(losing: record.version, from: source).flatMap { record.version > $0.done ? $0 : nil }
        var database: Int?
        switch RecordRole(ofRecord: record.key) {
        case .key(let key): database = key.database
        case .script(let number): database = number
        case .tree: return pageBytes += record.key.count + record.value.count
        case .layout(let number):
            let isEarlier = parts.contains { $0.range.follows(record.version) }
            if isEarlier, ArchivedLayouts.declaresSharded(key: record.key, value: record.value) {
                shardedDatabases.insert(number)
            }
            return
        case .message, .procedureState: return
        }
        guard selection.includes(record: record.key) else { return }
        hasSelectedKeys = true
        if let database { databases.insert(database) }
        let isDeleted = record.kind != .live
        if let part {
            // The base has this value too, unless it was replaced or deleted.
            if source.base == nil, !isDeleted, record.version <= part.basePosition { return }
            lastChange = max(lastChange ?? 0, source.time)
        }
        var bases: UInt16 = 0
        for (index, part) in parts.enumerated() where part.base != nil && part.base == source.base {
            bases |= 1 << index
        }
        let entry = Entry(
            key: KeyDigest(record.key),
            version: record.version,
            time: isDeleted ? source.time : record.deadline,
            ordinal: source.ordinal,
            shard: Int32(source.shard),
            isDeleted: isDeleted,
            part: parts.firstIndex { $0.range.view == part?.range.view }.map(UInt8.init),
            bases: bases
        )
        entries.append(entry, to: entry.key.bucket(of: bucketCount))
    }

    /// Adds a key or a tombstone of the cluster.
    /// - Parameters:
    ///   - archivedKey: its key in the backups. If that is another one, the cluster's record counts as the later one.
    ///   - time: the present time.
    func add(_ item: ScanResponse.Item, as archivedKey: [UInt8], at time: UInt64) {
        let shard = archivedKey.withUnsafeBytes(plan.routing.shard(of:))
        guard plan.parts[shard] != nil else { return }
        let digest = archivedKey.withUnsafeBytes(KeyDigest.init)
        let version = archivedKey == item.key ? item.version : Version(rawValue: .max)
        guard item.deleted else {
            hasSelectedKeys = true
            let key = ClusterKey(key: digest, shard: shard, version: version)
            return clusterKeys.append(key, item.key, to: digest.bucket(of: bucketCount))
        }
        let entry = Entry(
            key: digest,
            version: version,
            time: time,
            ordinal: 0,
            shard: Int32(shard),
            isDeleted: true,
            part: nil,
            bases: 0
        )
        entries.append(entry, to: digest.bucket(of: bucketCount))
    }

    /// Sets the `actions` for the keys of one bucket. Call it once for each bucket, after all keys were added.
    /// - Returns: the cluster's keys whose deletes were lost.
    func decide(_ bucket: Int) throws(CommandFailure) -> [DeleteFinding] {
        var histories: [KeyDigest: History] = [:]
        try entries.drain(bucket) { entry, _ in Self.note(entry, in: &histories[entry.key, default: History()]) }
        var findings: [DeleteFinding] = []
        try clusterKeys.drain(bucket) { found, key in
            var history = histories[found.key] ?? History(shard: found.shard)
            // A scan repeats keys after a failover.
            if exchange(&history.isInCluster, with: true) { return }
            histories[found.key] = history
            guard let verdict = decide(history, inCluster: found.version) else { return }
            findings.append(DeleteFinding(key: Array(key), version: found.version, verdict: verdict))
        }
        for history in histories.values where !history.isInCluster {
            guard let lost = history.lostValue, let last = history.lost, isValue(lost),
                deleter(of: lost.version, history) == nil
            else { continue }
            // A tombstone that a second loss has taken is a later change too.
            if last.isDeleted, last.part == lost.part { continue }
            actions[lost.ordinal] = last.isDeleted || isOverwritten(lost, history) ? .report : .recreate
        }
        return findings
    }

    private static func note(_ entry: Entry, in history: inout History) {
        history.shard = Int(entry.shard)
        history.bases |= entry.bases
        if entry.part != nil {
            if !entry.isDeleted, entry.version > history.lostValue?.version ?? .none { history.lostValue = entry }
            if entry.version > history.lost?.version ?? .none { history.lost = entry }
        } else if entry.isDeleted {
            if entry.version > history.keptTombstone?.version ?? .none {
                history.keptTombstone = (entry.version, entry.time)
            }
        } else if entry.version > history.keptValue?.version ?? .none {
            history.keptValue = (entry.version, entry.time)
        }
    }

    private func isValue(_ entry: Entry) -> Bool { !entry.isDeleted && (entry.time == 0 || entry.time > now) }

    /// Decides about a key that has a value in the cluster.
    private func decide(_ history: History, inCluster version: Version) -> DeleteFinding.Verdict? {
        let newest = max(version, history.lost?.version ?? .none)
        if let part = deleter(of: newest, history) ?? laterDeleter(of: version, after: newest, history) {
            return part.base.flatMap { plan.bases[$0] }?.isComplete == true ? .delete : .undecided
        }
        guard let lost = history.lost else {
            // The base lacks the key. Either it is new, or its delete was lost and a later write has renewed it.
            let mayBeRenewed = lacking(history).contains { !$0.hasEarlierDeletes }
            return mayBeRenewed ? .newer : nil
        }
        if isValue(lost) {
            if version != lost.version { actions[lost.ordinal] = version < lost.version ? .replace : .report }
            return nil
        }
        if version < lost.version { return .delete }
        return lost.isDeleted && version > lost.version ? .newer : nil
    }

    /// The parts whose base lies within their range, and lacks the key.
    private func lacking(_ history: History) -> [RepairPlan.Part] {
        (plan.parts[history.shard] ?? []).enumerated().filter { index, part in
            history.bases >> index & 1 == 0 && part.basePosition > part.range.position
        }.map(\.element)
    }

    /// Returns the part whose base proves that a value was deleted: it was taken later, and lacks the key. That proves
    /// nothing about a value that was itself lost at the time.
    private func deleter(of version: Version, _ history: History) -> RepairPlan.Part? {
        lacking(history).first { part in
            let wasLost = part.branch.earlier.contains {
                $0.contains(version) && ($0.repairedIn == 0 || part.basePosition.view < $0.repairedIn)
            }
            return version <= part.basePosition && !wasLost
        }
    }

    /// Returns the part in whose range the cluster's value was deleted, if that range begins after `newest`.
    private func laterDeleter(of version: Version, after newest: Version, _ history: History) -> RepairPlan.Part? {
        deleter(of: version, history).flatMap { $0.range.position > newest ? $0 : nil }
    }

    /// Whether the key was written or deleted after the loss. An expiry leaves a tombstone too, but is a consequence of
    /// the loss if it has ended the value to which the key was rolled back. A gap after that value may hide a renewal.
    private func isOverwritten(_ lost: Entry, _ history: History) -> Bool {
        if history.keptValue?.version ?? .none > lost.version { return true }
        guard let tombstone = history.keptTombstone, tombstone.version > lost.version else { return false }
        guard let part = lost.part.flatMap({ plan.parts[history.shard]?[Int($0)] }), let kept = history.keptValue,
            kept.version > part.unbrokenFrom, kept.version <= part.range.position
        else { return true }
        return kept.deadline == 0 || kept.deadline > tombstone.time + Self.deadlineSlackMilliseconds
    }
}
