package import KVCore
package import KVRedisKeys
import KVStorage
import Synchronization

/// Hears of the next write to a key or a prefix. It is called on any thread, under the shard's lock.
package protocol WatchTargetListener: AnyObject, Sendable {
    func wasWritten(_ watchTarget: WatchTarget)
}

/// A key or a prefix that watchers or lock waiters wait for. All its waiters at a node share it.
package final class WatchTarget: @unchecked Sendable {
    package let key: [UInt8]
    package let isPrefix: Bool
    /// The shards that can contain matching keys.
    package let shards: ClosedRange<Int>
    /// The shards that have journals, if not all of `shards` do. A channel is only in two shards of each database.
    private let fewShards: [Int]?
    /// The Redis messages or key events that the prefix stands for, if any.
    package let feed: Feed?

    // When the target was last used. The lock of `WatchIndex` guards this field and the following ones.
    fileprivate var usedAt = MonotonicTime.zero
    fileprivate var isForgotten = false
    /// The mailboxes of the event loops to notify of the next matching write.
    fileprivate var listeners: [any WatchTargetListener] = []
    /// For a prefix, each shard's journal of recently written keys. An element is nil until a watcher reads that shard
    /// here.
    fileprivate var journals: [WatchJournal?]
    /// The number of matching writes to a prefix, and for each element of `journals` that number at its latest write.
    fileprivate var writeCount: UInt64 = 0
    fileprivate var lastWrites: [UInt64]

    fileprivate init(key: [UInt8], isPrefix: Bool, shards: ClosedRange<Int>, fewShards: [Int]?) {
        self.key = key
        self.isPrefix = isPrefix
        self.shards = shards
        self.fewShards = fewShards
        feed = isPrefix ? Feed(key: key, isPrefix: true) : nil
        journals = isPrefix ? Array(repeating: nil, count: fewShards?.count ?? shards.count) : []
        lastWrites = Array(repeating: 0, count: journals.count)
    }

    fileprivate func journalIndex(of shard: Int) -> Int? {
        if let fewShards { return fewShards.firstIndex(of: shard) }
        return shards.contains(shard) ? shard - shards.lowerBound : nil
    }

    fileprivate func shard(ofJournal index: Int) -> Int { fewShards?[index] ?? shards.lowerBound + index }

    /// The target's estimated memory, excluding the entries of its journals.
    fileprivate var bytes: Int { 256 + key.count + journals.count * (MemoryLayout<WatchJournal?>.stride + 8) }

    func matches(_ other: UnsafeRawBufferPointer) -> Bool {
        (isPrefix || other.count == key.count) && other.begins(with: key)
    }

    /// Whether a record of the table belongs to the target.
    package func covers(_ record: UnsafeRawBufferPointer) -> Bool {
        guard let feed, feed.spansPartitions || feed.kind.hasKeyEvents else { return matches(record) }
        return feed.alias(of: record)?.starts(with: key) == true
    }

    /// Whether the target's journals take a write. A message's tombstone is of no use to its subscribers.
    fileprivate func accepts(_ entry: WatchJournal.Entry) -> Bool {
        switch feed?.kind {
        case .messages: !entry.isTombstone
        case .removals, .events: entry.event != nil
        case .pushes, .reports, nil: entry.event == nil
        }
    }
}

/// The keys and prefixes that a node's watchers and lock waiters wait for.
///
/// Without targets, a write costs one extra branch. With targets, it also costs a Bloom filter lookup, and takes
/// this object's lock only if the filter matches. That lock is always taken after the shard's.
package final class WatchIndex: @unchecked Sendable {
    /// How long a target outlives its last use, in milliseconds: longer than any wait.
    static let retention: UInt64 = 30_000
    /// The maximum length of a watched prefix. It bounds the cost of a write, which needs one lookup for each length in
    /// use.
    package static let maxPrefixBytes = 1024
    /// How many targets `forgetUnused` examines at once.
    private static let maxExaminations = 500
    private static let filterWords = 8192
    /// The number of leading bytes of a prefix that are hashed for the Bloom filter.
    private static let filteredBytes = 62
    private static let keysBit: UInt64 = 1 << 63

    private struct State {
        /// The targets, by the hash of their key or prefix.
        var targets: [UInt64: [WatchTarget]] = [:]
        /// The keys of `targets`, in the order in which they are examined for targets that nobody uses.
        var examinations: ArraySlice<UInt64> = []
        /// The lengths of all prefixes, and how many targets have each.
        var prefixLengths: [Int] = []
        var prefixCounts: [Int: Int] = [:]
        /// How many targets need each bit that is set in the filter, or in `lengths`, which counts as its word -1.
        var bitCounts: [Int: Int] = [:]
        var watchTargetBytes = 0
        var journalBytes = 0
    }

    private let budget: MemoryBudget
    private let pool: MemoryPool
    private let slices: SliceSizes
    private let state = Mutex(State())
    /// Bit n is set if the filter has prefixes of n bytes, and `keysBit` if it has keys.
    private let lengths = Atomic<UInt64>(0)
    /// The number of targets in feeds of key events, in those that also want other events than removals, and in the
    /// messages of several partitions. Their keys are no records' keys.
    private let eventFeeds = Atomic(0)
    private let writeFeeds = Atomic(0)
    private let spanningFeeds = Atomic(0)
    private let filter: UnsafeMutablePointer<Atomic<UInt64>>

    init(pool: MemoryPool, budget: MemoryBudget, slices: SliceSizes) {
        self.pool = pool
        self.budget = budget
        self.slices = slices
        let memory = UnsafeMutableRawPointer.allocate(byteCount: 8 * Self.filterWords, alignment: 64)
        memory.initializeMemory(as: UInt8.self, repeating: 0, count: 8 * Self.filterWords)
        filter = memory.bindMemory(to: Atomic<UInt64>.self, capacity: Self.filterWords)
    }

    deinit { filter.deallocate() }

    // MARK: Writes

    /// Notifies the waiters of a record that was just stored. The caller holds the shard's lock.
    @inline(__always)
    func note(_ record: ReplicationEntry.Record, _ version: Version, hash: UInt64, shard: @autoclosure () -> Int) {
        let lengths = lengths.load(ordering: .relaxed)
        if lengths != 0 { note(record, version, hash: hash, shard(), lengths) }
    }

    /// Whether anybody waits for events of Redis keys.
    @inline(__always)
    package var wantsEvents: Bool { eventFeeds.load(ordering: .relaxed) != 0 }

    func wants(_ event: KeyEvent) -> Bool { event.isRemoval ? wantsEvents : writeFeeds.load(ordering: .relaxed) != 0 }

    /// Notifies the feeds of key events. The caller holds the shard's lock.
    @inline(never)
    func note(_ event: KeyEvent, of record: UnsafeRawBufferPointer, _ version: Version, shard: Int) {
        func tell(_ kind: Feed.Kind) {
            Feed.alias(ofKey: record, in: kind)?.withUnsafeBytes {
                notify($0, of: .init(key: Array(record), version: version, isTombstone: false, event: event), shard)
            }
        }
        if event.isRemoval { tell(.removals) }
        if writeFeeds.load(ordering: .relaxed) != 0 { tell(.events) }
    }

    @inline(never)
    private func note(
        _ record: ReplicationEntry.Record,
        _ version: Version,
        hash: UInt64,
        _ shard: Int,
        _ lengths: UInt64
    ) {
        var entry: WatchJournal.Entry {
            .init(key: Array(record.key), version: version, isTombstone: record.kind != .live)
        }
        if mayMatch(record.key, hash: hash, lengths) { notify(record.key, hash: hash, of: entry, shard) }
        // Hardly any record but "!layout" with the value "sharded" passes this test.
        if record.value.count == 7, record.key.last == UInt8(ascii: "t") { ringIfSharded(by: record) }
        guard spanningFeeds.load(ordering: .relaxed) != 0 else { return }
        Feed.alias(ofMessage: record.key, inAllDatabases: true)?.withUnsafeBytes { notify($0, of: entry, shard) }
        Feed.alias(ofMessage: record.key, inAllDatabases: false)?.withUnsafeBytes { notify($0, of: entry, shard) }
    }

    @inline(__always)
    private func mayMatch(_ key: UnsafeRawBufferPointer, hash: UInt64, _ lengths: UInt64) -> Bool {
        if lengths & Self.keysBit != 0, isInFilter(hash) { return true }
        var left = lengths & ~Self.keysBit
        while left != 0, left.trailingZeroBitCount <= key.count {
            if isInFilter(self.hash(key, length: left.trailingZeroBitCount)) { return true }
            left &= left - 1
        }
        return false
    }

    /// - Parameters:
    ///   - key: what the targets must match. It differs from the entry's key for some feeds.
    ///   - hash: the hash of `key`, or nil if only prefixes can match.
    @inline(never)
    private func notify(_ key: UnsafeRawBufferPointer, hash: UInt64? = nil, of entry: WatchJournal.Entry, _ shard: Int)
    {
        state.withLock { state in
            if let hash, let targets = state.targets[hash] {
                for watchTarget in targets where !watchTarget.isPrefix && watchTarget.matches(key) { ring(watchTarget) }
            }
            let limit = state.journalBytes + slices.journalBytesOfWrite
            for length in state.prefixLengths where length <= key.count {
                for watchTarget in state.targets[self.hash(key, length: length)] ?? [] {
                    guard watchTarget.isPrefix, watchTarget.key.count == length, watchTarget.matches(key),
                        watchTarget.accepts(entry), let index = watchTarget.journalIndex(of: shard)
                    else { continue }
                    let hasRoom = state.journalBytes < limit
                    state.journalBytes +=
                        (hasRoom
                            ? watchTarget.journals[index]?.append(entry, maxKeys: slices.journalKeys)
                            : watchTarget.journals[index]?.skip(entry.version)) ?? 0
                    watchTarget.writeCount += 1
                    watchTarget.lastWrites[index] = watchTarget.writeCount
                    ring(watchTarget)
                }
            }
            if state.journalBytes > budget.maxJournalBytes { Self.halveJournals(&state) }
            budget.journals.store(state.journalBytes, ordering: .relaxed)
        }
    }

    /// Wakes the waiters of an ordinary database if the record has made it sharded, so that they move at once.
    @inline(never)
    private func ringIfSharded(by record: ReplicationEntry.Record) {
        guard record.value.elementsEqual(DatabaseLayout.sharded.rawValue.utf8), let tag = DatabaseTag(of: record.key),
            record.key.elementsEqual(DatabaseLayout.key(of: tag.database))
        else { return }
        state.withLock { state in
            for hash in state.examinations {
                for watchTarget in state.targets[hash] ?? []
                where watchTarget.key.starts(with: record.key[..<tag.count]) {
                    ring(watchTarget)
                }
            }
        }
    }

    private func ring(_ watchTarget: WatchTarget) {
        for listener in watchTarget.listeners { listener.wasWritten(watchTarget) }
        watchTarget.listeners.removeAll(keepingCapacity: true)
    }

    private static func halveJournals(_ state: inout State) {
        for watchTarget in state.targets.values.joined() {
            for index in watchTarget.journals.indices {
                state.journalBytes += watchTarget.journals[index]?.halve() ?? 0
            }
        }
    }

    // MARK: Waiters

    /// Finds or registers a target. Every write that is applied after this call is matched against it.
    /// - Parameter fewShards: those of the shards that can have matching keys, or nil for all.
    package func watchTarget(
        in key: [UInt8],
        isPrefix: Bool,
        shards: ClosedRange<Int>,
        fewShards: @autoclosure () -> [Int]? = nil,
        now: MonotonicTime
    ) -> WatchTarget {
        let hash = key.withUnsafeBytes { self.hash($0, length: $0.count) }
        return state.withLock { state in
            if let known = state.targets[hash]?.first(where: { $0.isPrefix == isPrefix && $0.key == key }) {
                known.usedAt = now
                return known
            }
            // New targets displace unused ones faster than they arrive.
            if state.watchTargetBytes > budget.maxWaiterBytes / 16 { examine(2, in: &state, now: now, isCrowded: true) }
            let watchTarget = WatchTarget(key: key, isPrefix: isPrefix, shards: shards, fewShards: fewShards())
            watchTarget.usedAt = now
            if state.targets[hash] == nil { state.examinations.append(hash) }
            state.targets[hash, default: []].append(watchTarget)
            count(watchTarget, by: 1, in: &state)
            return watchTarget
        }
    }

    /// Subscribes an event loop's mailbox to the next matching write only.
    package func listen(to watchTarget: WatchTarget, _ mailbox: any WatchTargetListener, now: MonotonicTime) {
        state.withLock { _ in
            watchTarget.usedAt = now
            if !watchTarget.listeners.contains(where: { $0 === mailbox }) { watchTarget.listeners.append(mailbox) }
        }
    }

    /// Returns the shards in which a prefix was written after its first `count` writes, and updates `count`. The writes
    /// are noted whether or not anybody listens.
    package func writtenShards(of watchTarget: WatchTarget, after count: inout UInt64) -> [Int] {
        state.withLock { _ in
            let known = exchange(&count, with: watchTarget.writeCount)
            if known == count { return [] }
            let lastWrites = watchTarget.lastWrites
            return lastWrites.indices.filter { lastWrites[$0] > known }.map(watchTarget.shard)
        }
    }

    /// Returns a shard's journal for a prefix, creating it on first use. The caller holds the shard's lock, and must
    /// drop the returned copy before unlocking.
    package func journal(of watchTarget: WatchTarget, in replica: borrowing ShardReplica) -> WatchJournal {
        let start = watchTarget.feed?.kind.hasKeyEvents == true ? max(replica.start, replica.eventGap) : replica.start
        let empty = WatchJournal(replicaID: replica.replicaID, from: replica.lastChange)
        return state.withLock { state in
            guard !watchTarget.isForgotten, let index = watchTarget.journalIndex(of: replica.shard) else {
                return empty
            }
            if let known = watchTarget.journals[index], known.replicaID == empty.replicaID, known.from >= start {
                return known
            }
            state.journalBytes -= watchTarget.journals[index]?.bytes ?? 0
            watchTarget.journals[index] = empty
            return empty
        }
    }

    /// Examines some targets, and forgets those that nobody has used for the time of `retention`.
    /// - Parameter isCrowded: whether memory is short, in which case those without a current waiter are
    ///   forgotten too.
    package func forgetUnused(now: MonotonicTime, isCrowded: Bool = false) {
        guard lengths.load(ordering: .relaxed) != 0 else { return }
        state.withLock { examine(Self.maxExaminations, in: &$0, now: now, isCrowded: isCrowded) }
    }

    private func examine(_ most: Int, in state: inout State, now: MonotonicTime, isCrowded: Bool) {
        for _ in 0..<min(most, state.examinations.count) {
            let hash = state.examinations.removeFirst()
            var targets = state.targets.removeValue(forKey: hash) ?? []
            for index in targets.indices.reversed()
            where isCrowded && isKnownUniquelyReferenced(&targets[index])
                || now > targets[index].usedAt + Self.retention
            {
                forget(targets.remove(at: index), in: &state)
            }
            if targets.isEmpty { continue }
            state.targets[hash] = targets
            state.examinations.append(hash)
        }
        if state.examinations.startIndex > state.examinations.count {
            state.examinations = Array(state.examinations)[...]
        }
    }

    private func forget(_ watchTarget: WatchTarget, in state: inout State) {
        watchTarget.isForgotten = true
        watchTarget.listeners = []
        state.journalBytes -= watchTarget.journals.reduce(0) { $0 + ($1?.bytes ?? 0) }
        budget.journals.store(state.journalBytes, ordering: .relaxed)
        count(watchTarget, by: -1, in: &state)
    }

    // MARK: The filter

    /// Adds a target to the Bloom filter and to the memory budget, or with a `change` of -1 removes it. Writes read
    /// the filter concurrently, and never miss a bit that is still needed.
    private func count(_ watchTarget: WatchTarget, by change: Int, in state: inout State) {
        state.watchTargetBytes += change * watchTarget.bytes
        budget.waiters.add(change * watchTarget.bytes, ordering: .relaxed)
        if watchTarget.feed?.kind.hasKeyEvents == true {
            eventFeeds.add(change, ordering: .relaxed)
            if watchTarget.feed?.kind == .events { writeFeeds.add(change, ordering: .relaxed) }
        } else if watchTarget.feed?.spansPartitions == true {
            spanningFeeds.add(change, ordering: .relaxed)
        }
        if watchTarget.isPrefix, Self.count(watchTarget.key.count, by: change, in: &state.prefixCounts) {
            state.prefixLengths = state.prefixCounts.keys.sorted()
        }
        let (word, bits, length) = filterBits(of: watchTarget)
        for bit in Set([bits.trailingZeroBitCount, 63 - bits.leadingZeroBitCount])
        where Self.count(64 * word + bit, by: change, in: &state.bitCounts) {
            filter[word].bitwiseXor(1 << UInt64(bit), ordering: .relaxed)
        }
        if Self.count(length.trailingZeroBitCount - 64, by: change, in: &state.bitCounts) {
            lengths.bitwiseXor(length, ordering: .relaxed)
        }
    }

    /// Changes a count. Returns whether it was zero before, or is now.
    private static func count(_ key: Int, by change: Int, in counts: inout [Int: Int]) -> Bool {
        let before = counts[key, default: 0]
        counts[key] = before + change == 0 ? nil : before + change
        return before == 0 || before + change == 0
    }

    private func filterBits(of watchTarget: WatchTarget) -> (word: Int, bit: UInt64, length: UInt64) {
        let length = watchTarget.isPrefix ? min(watchTarget.key.count, Self.filteredBytes) : watchTarget.key.count
        let (word, bit) = Self.place(of: watchTarget.key.withUnsafeBytes { hash($0, length: length) })
        return (word, bit, watchTarget.isPrefix ? 1 << UInt64(length) : Self.keysBit)
    }

    /// Maps a hash to a word of the Bloom filter, and to two bits in that word.
    @inline(__always)
    private static func place(of hash: UInt64) -> (word: Int, bit: UInt64) {
        (Int(truncatingIfNeeded: hash >> 40) & (filterWords - 1), 1 &<< (hash >> 32) | 1 &<< (hash >> 24))
    }

    @inline(__always)
    private func isInFilter(_ hash: UInt64) -> Bool {
        let (word, bit) = Self.place(of: hash)
        return filter[word].load(ordering: .relaxed) & bit == bit
    }

    @inline(__always)
    private func hash(_ key: UnsafeRawBufferPointer, length: Int) -> UInt64 {
        length == 0 ? 0 : pool.hash(UnsafeRawBufferPointer(start: key.baseAddress, count: length))
    }
}
