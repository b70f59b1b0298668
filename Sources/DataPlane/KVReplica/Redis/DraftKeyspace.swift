import KVCore
import KVMembership
import KVRedisCommands
import KVRedisKeys
import KVStorage
import KVWire

/// Lets Redis commands read and write a `Draft`, the pending writes of one call. It turns Redis keys into record keys
/// and wall-clock times into deadlines, and charges the work to the Run (a batch of commands). It is valid only under
/// the shard's lock.
final class DraftKeyspace: Keyspace {
    /// The state of the Run in progress.
    private struct State {
        var draft: Draft
        let request: RunRequest.Borrowed
        let caller: Caller
        let partition: RedisPartition
        let tag: Bytes
        let limits: Limits
        let now: Int64
        var newestVersionRead = Version.none
        var writtenBytes = 0
        /// Whether a reply may contain the version that the Run's entry will get.
        var showsOwnVersion = false
        /// The channel of the Run's last PUBLISH, and its subscribers. A burst counts them only once.
        var lastPublished: (channel: Bytes, count: Int)?
        /// The work that the Run has spent on counting subscribers.
        var countingSteps = 0
        /// Once this is set, every key looks absent and writes are ignored, so the remaining commands end quickly.
        var failure: Refusal?
    }

    /// The cost of looking up a key, in steps of the budget, and the bytes that one step hashes or copies.
    private static var lookupSteps: Int { 40 }
    private static var bytesPerStep: Int { 12 }
    /// The most bytes that are charged for finding a value. A command that uses more charges for that itself.
    private static var maxFoundBytes: Int { 64 << 10 }
    /// The most work that a Run spends on the patterns of subscribers, which must not be able to make it fail.
    private static var maxCountingSteps: Int { 1_000_000 }

    private let settings: ReplicaSettings
    private let support: RedisSupport
    private let budget: WorkBudget
    private let slots: SlotTracker
    private let state = UnsafeMutablePointer<State>.allocate(capacity: 1)
    private var memory = RunMemory()
    private var index = ItemIndex()
    private var isDenied = false
    /// The Run's key events that somebody waits for. The records' keys are valid until `end` is called.
    private(set) var events: [(event: KeyEvent, record: Bytes)] = []
    /// The keys of the scripts whose use in this Run the other replicas must learn of.
    private(set) var scriptsToRenew: [[UInt8]] = []
    /// The wall clock minus the monotonic clock, in milliseconds. It ignores the changes of one millisecond that
    /// rounding causes, so that PEXPIRETIME returns what PEXPIREAT has set.
    private var wallOffset: UInt64 = 0

    init(_ settings: ReplicaSettings, _ support: RedisSupport, budget: WorkBudget, slots: SlotTracker) {
        self.slots = slots
        self.settings = settings
        self.support = support
        self.budget = budget
    }

    deinit { state.deallocate() }

    /// Starts a Run on `draft`, which must be empty.
    func begin(
        _ request: RunRequest.Borrowed,
        from caller: Caller,
        in partition: RedisPartition,
        tag: Bytes,
        on draft: Draft
    ) {
        budget.reset()
        if !scriptsToRenew.isEmpty { scriptsToRenew = [] }
        let offset = settings.clock.earliest(at: draft.now).milliseconds &- draft.now.milliseconds
        if Int64(bitPattern: offset &- wallOffset).magnitude > 1 { wallOffset = offset }
        let limits = settings.cluster.limits
        let now = Int64(clamping: draft.now.milliseconds &+ wallOffset)
        state.initialize(
            to: State(
                draft: draft,
                request: request,
                caller: caller,
                partition: partition,
                tag: tag,
                limits: limits,
                now: now
            )
        )
        index.resize(to: 4, &state.pointee.draft, in: &memory)
    }

    /// Returns the draft with the Run's writes, or throws the refusal that failed the Run. The draft points into this
    /// keyspace's memory, so it is valid only until `end` is called.
    func result() throws(Refusal) -> Draft {
        if let failure = state.pointee.failure { throw failure }
        return state.pointee.draft
    }

    var newestVersionRead: Version { state.pointee.newestVersionRead }
    /// Whether the Run has effects or replies that only an entry makes true.
    var needsEntry: Bool { state.pointee.draft.hasWrites || state.pointee.showsOwnVersion || !events.isEmpty }

    /// Ends the Run, and frees its memory.
    /// - Returns: whether the caller's ACL has refused a key.
    func end() -> Bool {
        if !events.isEmpty { events = [] }
        memory.reset()
        return exchange(&isDenied, with: false)
    }

    /// Whether a caller may read, or write, any key of the partition's database.
    @inline(__always)
    func allows(_ caller: Caller, in partition: RedisPartition, writing: Bool) -> Bool {
        caller.isUnlimited || caller.mayUseSomeKey(in: RecordSpace.aclPrefix(of: partition.database), writing: writing)
    }

    // MARK: Keyspace

    var now: Int64 { state.pointee.now }
    var version: UInt64 { state.pointee.draft.version.rawValue }
    var maxValueBytes: Int { state.pointee.limits.maxValueBytes }
    var storesScripts: Bool { state.pointee.partition.slot == nil }
    var isFull: Bool { state.pointee.writtenBytes >= maxValueBytes / 4 }

    func obstacle(to key: Bytes, writing: Bool) -> KeyObstacle? {
        if !caller.isUnlimited, !caller.mayUse(key, in: aclPrefix, writing: writing) {
            isDenied = true
            return .denied
        }
        if writing, isReadOnly { return .readOnly }
        if !state.pointee.partition.isSharded {
            slots.note(key)
        } else if state.pointee.partition.slot != HashSlot.of(key: key) {
            return .otherSlot
        }
        return writing && state.pointee.tag.count + 1 + key.count > settings.cluster.storedLimits.maxKeyBytes
            ? .tooLong : nil
    }

    func find(_ name: Bytes, in space: RecordSpace) -> KeyspaceRecord? {
        if space == .script, !mayUseDatabase(writing: false) { return nil }
        guard let item = item(name, in: space), item.hasValue else { return nil }
        spend(min(item.value.count, Self.maxFoundBytes) / Self.bytesPerStep)
        let ttl = state.pointee.draft.ttlMillisecondsRemaining(of: item)
        return KeyspaceRecord(
            value: item.value,
            expiresAt: ttl == 0 ? 0 : now + ttl,
            version: item.version.rawValue
        )
    }

    func set(_ name: Bytes, in space: RecordSpace, to value: Bytes, expiresAt: Int64) {
        guard let item = writableItem(name, in: space) else { return }
        if value.count > maxValueBytes { return fail(.longValue(bytes: value.count)) }
        if item.key.count > state.pointee.limits.maxKeyBytes { return fail(.longKey(bytes: item.key.count)) }
        state.pointee.writtenBytes += item.key.count + value.count
        spend(value.count / Self.bytesPerStep)
        // Limit the arena's size too: it never frees overwritten values, so it can grow far beyond the final writes.
        if memory.extraBytes > 0, memory.extraBytes > max(settings.maxEntryBytes, settings.budget.workingBytes / 4) {
            return exceedWorkLimit()
        }
        if space == .message || space == .script || space == .tree { state.pointee.draft.mayUseAllowances = true }
        // The request outlives the draft, so a value that lies within it needs no copy.
        let isInRequest = state.pointee.request.commands.encloses(value)
        state.pointee.draft.set(
            item,
            to: isInRequest ? value : memory.copy(value),
            ttlMilliseconds: ttl(until: expiresAt)
        )
    }

    func expire(_ name: Bytes, in space: RecordSpace, at expiresAt: Int64) {
        guard let item = writableItem(name, in: space), item.hasValue else { return }
        // Count the value's size too: while a new replica is copying the shard, a change of expiry is replicated
        // together with the value.
        state.pointee.writtenBytes += item.key.count + item.value.count
        state.pointee.draft.renew(item, ttlMilliseconds: ttl(until: expiresAt))
    }

    /// Follows the rule of a Touch with slack (S6), for a key that has a TTL, and whose value the Run has not written.
    func renew(_ key: Bytes, until expiresAt: Int64) -> Bool {
        let slack = Int64(settings.cluster.slackMilliseconds(ofDatabase: database))
        let wanted = ttl(until: expiresAt)
        guard slack > 0, wanted >= settings.slices.minSlackTTLMilliseconds, let item = writableItem(key, in: .key),
            !item.storedVersion.isNone, item.deadline != 0
        else {
            expire(key, in: .key, at: expiresAt)
            return true
        }
        let remaining = state.pointee.draft.ttlMillisecondsRemaining(of: item)
        // A deadline from an earlier primary may be later here than at the next one.
        let isOwn = item.version.view == state.pointee.draft.version.view || !keeps(.slackView)
        let isLongEnough = remaining >= wanted || !keeps(.slackRemains)
        let isShortEnough = remaining <= wanted + slack || !keeps(.slackBound)
        if isOwn, isLongEnough, isShortEnough { return false }
        expire(key, in: .key, at: expiresAt + slack)
        return true
    }

    func delete(_ name: Bytes, in space: RecordSpace) {
        guard let item = writableItem(name, in: space) else { return }
        state.pointee.writtenBytes += item.key.count
        if space == .key { state.pointee.draft.mayUseAllowances = true }
        state.pointee.draft.delete(item)
    }

    var wantsEvents: Bool { settings.watchIndex.wantsEvents }

    func note(_ event: KeyEvent, of key: Bytes) {
        guard wantsEvents, settings.watchIndex.wants(event), !isReadOnly else { return }
        events.append((event, recordKey(key, in: .key)))
    }

    func scope(of channel: Bytes) -> MessageScope {
        if caller.isUnlimited { return .everywhere }
        return MessageScope { caller.mayUse(channel, in: RecordSpace.aclPrefix(of: $0), writing: true) }
    }

    func exceedWorkLimit() { fail(.redisLimit(RedisLimitViolation(limit: ExceededLimit(.work)))) }

    func subscriberCount(of channel: Bytes) -> Int {
        if MessageScope.isReserved(channel) { return 0 }
        if let last = state.pointee.lastPublished, last.channel.hasSameBytes(as: channel) { return last.count }
        let count = support.subscribers.count(of: channel, in: database, scope: scope(of: channel)) { steps in
            guard state.pointee.countingSteps < Self.maxCountingSteps else { return false }
            let before = budget.steps
            spend(steps)
            state.pointee.countingSteps += budget.steps - before
            return state.pointee.failure == nil
        }
        state.pointee.lastPublished = (memory.copy(channel), count)
        return count
    }

    // MARK: WATCH

    /// An absent key may be created and deleted again before EXEC, which leaves only a tombstone. So such a key is
    /// watched by the complement of the version up to which it is known to be absent.
    func watchedVersion(of key: Bytes) -> UInt64 {
        guard let item = item(key, in: .key) else { return 0 }
        if item.hasValue { return item.version.rawValue }
        state.pointee.showsOwnVersion = true
        // A value that has just expired still gets its tombstone, which is no change.
        let tombstone = item.isWritten ? state.pointee.draft.expiryVersion.rawValue : 0
        let absentAt = max(version, newestVersionRead.rawValue, tombstone)
        return Self.isComplement(~absentAt) ? ~absentAt : 0
    }

    /// Whether a key has changed since WATCH, or may have: a removed tombstone could have been its own.
    /// - Parameter firstWatch: the shard's version at the transaction's first WATCH.
    func hasChanged(_ key: Bytes, since watched: UInt64, firstWatch: Version) -> Bool {
        guard let item = item(key, in: .key) else { return true }
        // A restore sends 0 without a WATCH, and asks only that the key is absent now.
        let wasAbsent = watched == 0 ? !firstWatch.isNone : Self.isComplement(watched) && !Self.isComplement(version)
        guard wasAbsent, !item.hasValue else { return item.version.rawValue != watched }
        let absentAt = Version(rawValue: watched == 0 ? 0 : ~watched)
        // A rebuild of the registry has lowered the versions, so a later write may have a smaller one.
        if absentAt.view > max(state.pointee.draft.version, state.pointee.draft.expiryVersion).view { return true }
        let store = state.pointee.draft.store
        let record = store.stripe(item.hashes.hash).find(item.key, hash: item.hashes.hash)
        return record?.version ?? store.purgeVersion > max(absentAt, firstWatch)
    }

    private static func isComplement(_ version: UInt64) -> Bool { version.leadingZeroBitCount == 0 }

    // MARK: Scripts

    /// The order of use matters only when a new script pushes an old one out. So the other replicas need to learn only
    /// of a script's first use after each new one, and most calls write nothing.
    func noteUse(ofScript sha: Bytes) {
        guard let item = item(sha, in: .script), item.hasValue, item.deadline != 0, !item.isWritten else { return }
        let key = Array(item.key)
        if ScriptRetention.isMark(deadline: item.deadline) {
            let newestInsertion = state.pointee.draft.store.withScripts(of: database) { scripts in
                scripts.noteRead(of: key)
                return scripts.newestInsertion
            }
            if item.version >= newestInsertion { return }
        }
        if !scriptsToRenew.contains(key) { scriptsToRenew.append(key) }
    }

    func noteFailure(of script: ScriptCall, at limit: ExceededLimit.Kind) {
        let key = mostReadCollection ?? largest(of: script.keys).map { aclPrefix + $0 }
        support.note(FailedScript(database: database, sha: script.sha.text, limit: limit), key: key)
    }

    /// The key of the large collection of which the Run has read the most pages, unless those are few.
    private var mostReadCollection: [UInt8]? {
        var trees: [TreeID: (pages: Int, record: TreeRecordKey)] = [:]
        for index in 0..<min(state.pointee.draft.count, 4096) {
            guard let record = TreeRecordKey(state.pointee.draft.item(at: index).key) else { continue }
            trees[record.id, default: (0, record)].pages += 1
        }
        guard let most = trees.values.max(by: { $0.pages < $1.pages }), most.pages > 16 else { return nil }
        return state.pointee.draft.store.owner(of: most.record)
    }

    /// The key with the largest value among the first few, or the first of several equal ones.
    private func largest(of keys: Arguments) -> Bytes? {
        keys.prefix(16).map { key -> (key: Bytes, bytes: Int) in
            let value = find(key, in: .key)?.value ?? .empty
            return (key, TreeID(head: value) == nil ? value.count : .max)
        }.max { $0.bytes < $1.bytes }?.key
    }

    // MARK: Items

    private var caller: Caller { state.pointee.caller }
    private var database: Int { state.pointee.partition.database }
    private var aclPrefix: [UInt8] { RecordSpace.aclPrefix(of: database) }
    private var isReadOnly: Bool { state.pointee.request.readOnly }

    private func keeps(_ rule: Ablation) -> Bool { !settings.ablations.contains(rule) }

    private func mayUseDatabase(writing: Bool) -> Bool { allows(caller, in: state.pointee.partition, writing: writing) }

    private func ttl(until expiresAt: Int64) -> Int64 { expiresAt == 0 ? 0 : max(expiresAt, now + 1) - now }

    private func spend(_ steps: Int) { if !budget.allows(steps) { exceedWorkLimit() } }

    private func fail(_ refusal: Refusal) { state.pointee.failure = state.pointee.failure ?? refusal }

    private func writableItem(_ name: Bytes, in space: RecordSpace) -> Draft.Item? {
        if isReadOnly { return nil }
        guard mayUseDatabase(writing: true) else {
            if space == .script { fail(.scriptDenied) }
            return nil
        }
        return item(name, in: space)
    }

    @inline(__always)
    private func recordKey(_ name: Bytes, in space: RecordSpace) -> Bytes {
        let separator = Bytes(start: space.separator.utf8Start, count: space.separator.utf8CodeUnitCount)
        return memory.join(state.pointee.tag, separator, name)
    }

    /// The draft's item for a record, or nil if the Run has failed. It is valid until the next call.
    private func item(_ name: Bytes, in space: RecordSpace) -> Draft.Item? {
        spend(Self.lookupSteps + name.count / Self.bytesPerStep)
        guard case nil = state.pointee.failure else { return nil }
        let key = recordKey(name, in: space)
        let count = state.pointee.draft.count
        // Most commands write the key that they have just read.
        if count > 0, case let last = state.pointee.draft.item(at: count - 1), last.key.hasSameBytes(as: key) {
            return last
        }
        if count == index.capacity { index.resize(to: 8 * count, &state.pointee.draft, in: &memory) }
        let hashes = KeyHashes(key, settings.pool)
        let slot = index.slot(of: key, hash: hashes.hash)
        if let known = slot.pointee { return known }
        let (item, version) = state.pointee.draft.add(key, at: hashes)
        state.pointee.newestVersionRead = max(state.pointee.newestVersionRead, version)
        slot.pointee = item
        return item
    }
}

/// A hash table with linear probing over a draft's items. It is never more than half full.
private struct ItemIndex {
    typealias Slot = Draft.Item?

    /// The number of items that the draft has room for: a power of two.
    private(set) var capacity = 0
    private var slots: UnsafeMutablePointer<Slot>!

    mutating func resize(to capacity: Int, _ draft: inout Draft, in memory: inout RunMemory) {
        self.capacity = capacity
        draft.moveItems(to: memory.allocate(Draft.ItemState.self, count: capacity))
        slots = memory.allocate(Slot.self, count: 2 * capacity)
        slots.initialize(repeating: nil, count: 2 * capacity)
        for index in 0..<draft.count {
            let item = draft.item(at: index)
            slot(of: item.key, hash: item.hashes.hash).pointee = item
        }
    }

    /// The slot that has the key's item, or else the empty slot where it belongs.
    func slot(of key: Bytes, hash: UInt64) -> UnsafeMutablePointer<Slot> {
        let mask = 2 * capacity - 1
        var position = Int(truncatingIfNeeded: hash) & mask
        while let item = slots[position], item.hashes.hash != hash || !item.key.hasSameBytes(as: key) {
            position = (position + 1) & mask
        }
        return slots + position
    }
}

/// An arena for the keys and values of one Run. Nothing in it moves, and `reset` frees it all.
private struct RunMemory: ~Copyable {
    private static var blockBytes: Int { 64 << 10 }

    private var firstBlock = UnsafeMutableRawPointer.allocate(byteCount: blockBytes, alignment: 8)
    private var moreBlocks: [UnsafeMutableRawPointer] = []
    private var next: UnsafeMutableRawPointer
    private var freeBytes = blockBytes
    /// The size of `moreBlocks`.
    private(set) var extraBytes = 0

    init() { next = firstBlock }

    deinit {
        for block in moreBlocks { block.deallocate() }
        firstBlock.deallocate()
    }

    mutating func reset() {
        while !moreBlocks.isEmpty { moreBlocks.removeLast().deallocate() }
        #if ADDRESS_SANITIZER
            // Replace the block, so that the last Run's keys and values stay poisoned during the next Run.
            firstBlock.deallocate()
            firstBlock = .allocate(byteCount: Self.blockBytes, alignment: 8)
        #endif
        next = firstBlock
        freeBytes = Self.blockBytes
        extraBytes = 0
    }

    @inline(__always)
    mutating func allocate<Element>(_: Element.Type, count: Int) -> UnsafeMutablePointer<Element> {
        let bytes = (count * MemoryLayout<Element>.stride + 7) & ~7
        if bytes > freeBytes {
            freeBytes = max(bytes, Self.blockBytes)
            next = .allocate(byteCount: freeBytes, alignment: 8)
            moreBlocks.append(next)
            extraBytes += freeBytes
        }
        defer {
            next += bytes
            freeBytes -= bytes
        }
        return next.bindMemory(to: Element.self, capacity: count)
    }

    mutating func copy(_ bytes: Bytes) -> Bytes {
        join(bytes, Bytes(start: nil, count: 0), Bytes(start: nil, count: 0))
    }

    @inline(__always)
    mutating func join(_ first: Bytes, _ second: Bytes, _ third: Bytes) -> Bytes {
        let start = UnsafeMutableRawPointer(allocate(UInt8.self, count: first.count + second.count + third.count))
        var count = 0
        func append(_ part: Bytes) {
            if let source = part.baseAddress { (start + count).copyMemory(from: source, byteCount: part.count) }
            count += part.count
        }
        append(first)
        append(second)
        append(third)
        return Bytes(start: start, count: count)
    }
}

extension Bytes {
    fileprivate func encloses(_ part: Bytes) -> Bool {
        guard let start = baseAddress, let partStart = part.baseAddress else { return false }
        return partStart >= start && partStart + part.count <= start + count
    }
}
