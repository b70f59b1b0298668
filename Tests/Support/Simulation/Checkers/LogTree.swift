internal import KVCore
internal import KVHistory
internal import KVNode
import KVRedisKeys
import KVReplica
internal import KVWire

/// Every entry that any primary of one shard has appended, committed or not, with the shard's contents after it.
///
/// The entries form a tree, because a dropped primary may have entries that its successor lacks, and a recovery may
/// continue from an earlier entry. The tree knows nothing of how servers recover.
struct LogTree {
    struct Call: Hashable {
        var client: UInt64
        var number: UInt64
    }

    /// For each key, by its index, the version of its value. `.none`, or no element, means that it has none.
    struct State {
        private(set) var versions: [Version] = []

        subscript(key: Int) -> Version {
            get { key < versions.count ? versions[key] : .none }
            set {
                versions += repeatElement(.none, count: max(0, key + 1 - versions.count))
                versions[key] = newValue
            }
        }
    }

    /// An entry, or the root with which a replication log begins.
    struct Entry {
        /// For a root, the entry whose state it has; none = there is no such entry.
        var previous: Version
        /// The view in which its replication log began.
        var logStart: UInt64
        /// When it was appended.
        var time: UInt64 = 0
        var keys: [Int] = []
        var state: State
        /// The deduplication table's cutoff after the entries of its replication log (S5).
        var callCutoff: UInt64 = 0
        /// The lowest value to which a replica may correct that cutoff.
        var lastingCutoff: UInt64 = 0
        var call = CallID.none
        /// Only for a root whose copy may be inconsistent: the newest version that may have removed each key by then.
        var removals = State()
    }

    /// An entry and all before it.
    struct Branch {
        var versions: Set<Version> = []
        /// The root at which it begins: an empty shard, or an inconsistent copy.
        var first = Version.none
    }

    private struct Record: Hashable {
        var key: Int
        var version: Version
    }

    struct Value {
        var summary: [UInt8]
        var byteCount: Int
        var writtenAt: UInt64
        /// 0 if it never expires.
        var ttlMilliseconds: UInt64
        /// The simulated time from which it may have expired.
        var earliestEnd: UInt64
    }

    private(set) var entries: [Version: Entry] = [:]
    /// The greatest version.
    private(set) var tip = Version.none
    private(set) var versionsOfCalls: [Call: [Version]] = [:]
    private(set) var keys: [[UInt8]] = []
    private var keyIndices: [[UInt8]: Int] = [:]
    private var values: [Record: Value] = [:]
    private var removals = State()

    // MARK: Growing

    /// The part of an entry's cutoff that no replica may undo. A primary that is unsure of the time uses the latest
    /// possible one, and each replica lowers a cutoff that turns out to be over 30 s ahead. The result must still cover
    /// the earlier calls, which were at most 5 s ahead (S5). A cutoff that is further ahead than clock drift can
    /// explain gets no such allowance.
    private static func lastingCutoff(of entry: ObservedEntry, now: UInt64, maxDrift: UInt64) -> UInt64 {
        let threshold = now + 30_000
        let isExplainedByDrift = entry.callCutoff > threshold && entry.callCutoff <= threshold + maxDrift
        return isExplainedByDrift ? now + 5000 : entry.callCutoff
    }

    /// - Parameter maxDrift: the most milliseconds that a monotonic clock has gained while the machines slept.
    /// - Returns: the violation, or nil if the entry is valid.
    mutating func append(_ observed: ObservedEntry, now: UInt64, maxDrift: UInt64) -> String? {
        guard let previous = entries[observed.previous] else { return "follows an entry that no primary appended" }
        guard entries[observed.version] == nil else { return "has the version of another entry" }
        var entry = Entry(previous: observed.previous, logStart: previous.logStart, time: now, state: previous.state)
        entry.callCutoff = max(previous.callCutoff, observed.callCutoff)
        entry.lastingCutoff = max(
            previous.lastingCutoff,
            Self.lastingCutoff(of: observed, now: now, maxDrift: maxDrift)
        )
        entry.call = observed.call
        for record in observed.records {
            let key = index(of: record.key)
            entry.keys.append(key)
            entry.state[key] = record.value == nil ? .none : observed.version
            if record.value == nil || record.ttlMilliseconds > 0 {
                removals[key] = max(removals[key], observed.version)
            }
            guard let value = record.value else { continue }
            // Clocks drift, and count whole milliseconds.
            let life = UInt64(max(0, record.ttlMilliseconds / 100 * 95 - 5))
            values[Record(key: key, version: observed.version)] = Value(
                summary: Contents.summary(of: value),
                byteCount: value.count,
                writtenAt: now,
                ttlMilliseconds: UInt64(record.ttlMilliseconds),
                earliestEnd: record.ttlMilliseconds == 0 ? .max : now + life
            )
        }
        add(entry, as: observed.version)
        // The hostile token uses the ids of other callers.
        let isHostile = observed.records.first?.key.starts(with: SimulatedToken.hostilePrefix.utf8) == true
        if observed.call.client != 0, !isHostile {
            versionsOfCalls[Call(client: observed.call.client, number: observed.call.number), default: []]
                .append(observed.version)
        }
        return nil
    }

    /// A replication log begins with the given state.
    /// - Parameter mayBeInconsistent: whether the state may equal that of `previous` by chance. For example, a copy
    ///   that has applied a later delete may be empty, as the shard was at its beginning.
    mutating func addRoot(
        _ version: Version,
        logStart: UInt64,
        state: State,
        after previous: Version?,
        mayBeInconsistent: Bool = false
    ) {
        let removals = previous == nil || mayBeInconsistent ? removals : State()
        add(Entry(previous: previous ?? .none, logStart: logStart, state: state, removals: removals), as: version)
    }

    /// Removes the entries of later views, and returns their versions.
    mutating func removeEntries(afterView number: UInt64) -> [Version] {
        let removed = entries.keys.filter { $0.view > number }
        for version in removed { entries[version] = nil }
        tip = entries.keys.max() ?? .none
        // Forgetting a key's earlier removals too excuses no loss.
        for key in keys.indices where removals[key].view > number { removals[key] = .none }
        return removed
    }

    private mutating func add(_ entry: Entry, as version: Version) {
        entries[version] = entry
        tip = max(tip, version)
    }

    private mutating func index(of key: [UInt8]) -> Int {
        if let index = keyIndices[key] { return index }
        keyIndices[key] = keys.count
        keys.append(key)
        return keys.count - 1
    }

    // MARK: Copies

    /// The state of a copy with these live records, or nil if no entry has written one of them.
    func state(of records: [ObservedRecord]) -> State? {
        state(of: records.lazy.map { ($0.key, $0.value, $0.version) })
    }

    func state(of values: [ShardValue]) -> State? { state(of: values.lazy.map { ($0.key, $0.value, $0.version) }) }

    private func state(of records: some Sequence<(key: [UInt8], value: [UInt8]?, version: Version)>) -> State? {
        var state = State()
        for record in records {
            guard let key = keyIndices[record.key],
                value(of: key, record.version) == record.value.map({ Contents.summary(of: $0) })
            else { return nil }
            state[key] = record.version
        }
        return state
    }

    func value(of key: Int, _ version: Version) -> [UInt8]? { values[Record(key: key, version: version)]?.summary }

    /// The newest entry that has deleted the key, or given it a value that expires.
    func lastRemoval(of key: [UInt8]) -> Version { keyIndices[key].map { removals[$0] } ?? .none }

    /// The index of a key, if the entry with this version has written or deleted it.
    func index(of key: [UInt8], writtenBy version: Version) -> Int? {
        keyIndices[key].flatMap { entries[version]?.keys.contains($0) == true ? $0 : nil }
    }

    /// The value that an entry has given to one of its keys, or nil if it has deleted that key.
    func value(writtenTo key: Int, by version: Version) -> Value? {
        entries[version]?.state[key] == version ? values[Record(key: key, version: version)] : nil
    }

    func value(of record: ObservedRecord) -> Value? {
        keyIndices[record.key].flatMap { values[Record(key: $0, version: record.version)] }
    }

    /// The memory that the values after the newest entry need, with their keys.
    var liveBytes: Int {
        (entries[tip]?.state.versions ?? []).enumerated().reduce(0) { sum, key in
            guard let value = values[Record(key: key.offset, version: key.element)] else { return sum }
            return sum + MemoryChecker.footprint(ofRecordBytes: keys[key.offset].count + value.byteCount)
        }
    }

    /// The version of a key's value, unless that expires.
    func lasting(_ key: Int, in state: State) -> Version {
        values[Record(key: key, version: state[key])]?.earliestEnd == .max ? state[key] : .none
    }

    /// Whether a copy has the same value of a key as the replication log. It may lack one that has expired.
    private func agrees(_ copy: State, with logStart: State, on key: Int, now: UInt64) -> Bool {
        if copy[key] == logStart[key] { return true }
        return copy[key].isNone
            && values[Record(key: key, version: logStart[key])].map { $0.earliestEnd <= now } == true
    }

    func differences(of copy: State, from logStart: State, now: UInt64) -> [Int] {
        keys.indices.filter { !agrees(copy, with: logStart, on: $0, now: now) }
    }

    /// The newest entry after which the shard had this state. Of several, that one has the most acknowledged writes.
    func newestEntry(with copy: State, now: UInt64, hasMessages: Bool = true) -> Version? {
        let compared = keys.indices.filter {
            hasMessages || keys[$0].withUnsafeBytes(RecordGroup.init(ofRecord:))?.kind != .message
        }
        let newestValue = copy.versions.max() ?? .none
        return entries.keys.filter { $0 >= newestValue }.sorted(by: >).first { version in
            let state = entries[version]!.state
            return compared.allSatisfy { agrees(copy, with: state, on: $0, now: now) }
        }
    }

    // MARK: Branches

    func branch(to last: Version) -> Branch {
        var (branch, version) = (Branch(), last)
        while let entry = entries[version], branch.versions.insert(version).inserted {
            (branch.first, version) = (version, entry.previous)
        }
        return branch
    }

    /// The calls of an entry and of its predecessors in the same replication log that began after the entry's cutoff.
    func recentCalls(through version: Version) -> [CallID] {
        guard let last = entries[version] else { return [] }
        return sequence(first: last) { entries[$0.previous] }.prefix { $0.logStart == last.logStart }
            .map(\.call).filter { !$0.isNone && $0.began > last.callCutoff }
    }

    /// Whether a branch has an entry. If it begins with an inconsistent copy, that counts for the entries of whose keys
    /// it has no older values.
    func contains(_ version: Version, in branch: Branch) -> Bool {
        if branch.versions.contains(version) { return true }
        guard version < branch.first, let root = entries[branch.first], let entry = entries[version] else {
            return false
        }
        return entry.keys.allSatisfy { (root.state[$0].isNone ? root.removals[$0] : root.state[$0]) >= version }
    }

    /// Whether a root that may be inconsistent lacks the keys of an entry only because they were removed afterwards.
    func wasRemoved(_ version: Version, before root: Version) -> Bool {
        guard let root = entries[root], let entry = entries[version], !entry.keys.isEmpty else { return false }
        return entry.keys.allSatisfy { root.state[$0].isNone && root.removals[$0] >= version }
    }

    func names(of keys: [Int]) -> [String] { keys.map { String(decoding: self.keys[$0], as: UTF8.self) } }
}

extension Version {
    /// For people: the view and the count.
    var place: String { "\(view).\(count)" }
}
