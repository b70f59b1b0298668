import KVCore
import KVMembership
import KVStorage
import KVWire

/// How a call is to be executed, whatever it does.
struct Write {
    var call: CallID
    var isDurable = false
    /// S12: a witness has taken it, so it may be done already, and no limit refuses it.
    var isWitnessed = false
    /// This node has given it its id.
    var isNamedHere = false
    /// Why the disks cannot give it its level of durability.
    var diskRefusal: Refusal?
}

/// A Set that reads nothing, and has an empty result. Its bytes hold while it is executed.
struct PlainSet {
    var key: UnsafeRawBufferPointer
    var value: UnsafeRawBufferPointer
    var place: KeyPlace
    /// Not negative; 0 = never expires.
    var ttlMilliseconds: Int64
}

/// Times for call tables, in milliseconds.
enum CallTimes {
    /// How long a call's result is kept at least, unless its client closes it.
    static let retention: UInt64 = 60_000
    /// How far a call's time may be ahead of the primary's wall clock.
    static let ahead: UInt64 = 5000
    /// After a loss the floor begins so far ahead: above every call that a primary with a similar clock has accepted.
    static let afterLoss = 2 * ahead
}

/// The primary orders the writes (S1).
extension ShardStream {
    /// Takes a call's encoded response, which holds while it runs.
    typealias Respond = (UnsafeRawBufferPointer) -> Void

    enum Execution {
        /// The version of the call's entry, and whether the call table had it.
        case done(Version, isRepeated: Bool)
        case refused(Refusal)
    }

    /// Stores a value, and allocates nothing else.
    @inline(__always)
    mutating func execute(_ set: PlainSet, as write: Write, _ context: StreamContext, respond: Respond = { _ in })
        -> Execution
    {
        guard role.isPrimary, let store else { return .refused(.wrongView(shard: shard)) }
        if let early = admit(write, context, respond) { return early }
        if !write.isWitnessed, lacksRoom(for: set) { return .refused(.replicaFull(shard: shard)) }
        var header = nextHeader(call: write.call, flags: write.isDurable ? .durable : [])
        let deadline = StreamEntry.Record.deadline(ttlMilliseconds: set.ttlMilliseconds, now: context.now)
        let record = StreamEntry.Record(key: set.key, value: set.value, deadline: deadline, kind: .live)
        guard put(record, header.version, in: store, at: set.place, ignoresLimit: write.isWitnessed, context)
        else { return .refused(.memoryFull) }
        header.bytes += UInt32(record.bytes)
        if !followers.isEmpty {
            let start = tail.append(count: Int(header.bytes))
            start.storeBytes(of: header, as: StreamEntry.Header.self)
            record.write(to: start + StreamEntry.headerBytes)
        }
        if settings.isObserved { show(header, [record], now: context.now) }
        let empty = UnsafeRawBufferPointer(start: nil, count: 0)
        note(header, result: empty)
        replicate()
        respond(empty)
        return .done(last, isRepeated: false)
    }

    /// Runs an operation against the newest records, committed or not. All that it writes becomes one entry.
    mutating func execute(_ operation: some KeyOperation, as write: Write, _ context: StreamContext, respond: Respond)
        -> Execution
    {
        guard role.isPrimary, let store else { return .refused(.wrongView(shard: shard)) }
        if let early = admit(write, context, respond) { return early }
        var header = nextHeader(call: write.call, flags: write.isDurable ? .durable : [])
        var draft = Draft(
            version: header.version,
            isDurable: write.isDurable,
            store: store,
            pool: settings.pool,
            maxBytes: settings.maxEntryBytes,
            now: context.now
        )
        let (response, bytes): (MutationResponse, [UInt8])
        do throws(Refusal) {
            response = try operation.run(in: &draft)
            if draft.items.count > 1, keeps(.severalKeysRead) || draft.hasWrites { header.flags.insert(.severalKeys) }
            bytes = try draft.entry(header, result: response)
        } catch { return .refused(error) }
        if let refusal = refusal(of: draft, response) { return .refused(refusal) }
        return bytes.withUnsafeBytes { bytes in
            let entry = StreamEntry(start: bytes.baseAddress!)
            if !response.isConditionFailed || keeps(.entryForEveryWrite) {
                let (shift, isSingle) = (
                    ClockShift(theirs: context.now.milliseconds, ours: context.now), draft.items.count == 1
                )
                apply(entry, shift: shift, ignoresLimit: !isSingle, context)
                precondition(
                    last == header.version || isSingle,
                    "the system has no memory for the rest of a transaction"
                )
                guard last == header.version else { return .refused(.memoryFull) }
                replicate()
                // S10: until they know of its commit, the other replicas witness nothing.
                if header.flags.contains(.severalKeys), !write.isDurable { announceCommit(of: last) }
            }
            respond(entry.result)
            return .done(last, isRepeated: false)
        }
    }

    /// What a write gets instead of being executed: its earlier result, or a refusal.
    @inline(__always)
    private func admit(_ write: Write, _ context: StreamContext, _ respond: Respond) -> Execution? {
        switch keeps(.callTable) ? calls.find(write.call) : .new {
        case .known(let result):
            respond(result.response)
            return .done(result.version, isRepeated: true)
        case .tooOld: return .refused(.tooOld(floor: calls.floor))
        case .new: break
        }
        guard !write.isWitnessed, let refusal = refusal(of: write, context) ?? write.diskRefusal else { return nil }
        return .refused(refusal)
    }

    /// Why this replica takes no new call now.
    @inline(__always)
    func refusal(of write: Write, _ context: StreamContext) -> Refusal? {
        let wall = settings.wall(at: context.now)
        if write.call.began > wall.milliseconds &+ CallTimes.ahead, write.call.began - 1 > calls.floor {
            return .tooOld(floor: calls.floor)
        }
        if !hasEnoughMembers { return .notReady(shard: shard) }
        let hasRoomForCall = settings.hasRoomForCalls || write.isNamedHere || calls.hasRoom(for: write.call)
        return hasRoom && hasRoomForCall ? nil : .overloaded
    }

    /// Why there is no memory for what a call would write and return. The table itself judges a single record.
    private func refusal(of draft: Draft, _ response: MutationResponse) -> Refusal? {
        if !settings.hasRoomForCalls, !response.value.isEmpty || !response.results.isEmpty { return .overloaded }
        let (growth, pool) = (draft.growth, settings.pool)
        guard growth > 0 else { return nil }
        if role.isFull { return .replicaFull(shard: shard) }
        let fits = draft.items.count == 1 || pool.limitBytes == 0 || pool.allocatedBytes + growth <= pool.limitBytes
        return fits ? nil : .memoryFull
    }

    /// Whether another replica is full, and the Set needs more memory than the key has.
    @inline(__always)
    func lacksRoom(for set: PlainSet) -> Bool {
        guard role.isFull, let stripe = store?.stripe(set.place.hash) else { return false }
        stripe.lock()
        defer { stripe.unlock() }
        guard let record = stripe.find(set.key, hash: set.place.hash), record.kind == .live else { return true }
        return record.value.count < set.value.count
    }

    /// Whether the tail and the view's count have room for another entry. Opening entries always fit.
    var hasRoom: Bool { tail.count < settings.shareBytes && (last.count < .max - 1 << 24 || last.view < view) }

    /// The version of a key's value; none if it has no value, or one whose deadline has passed.
    func value(of key: UnsafeRawBufferPointer, _ place: KeyPlace, now: MonotonicTime) -> (
        version: Version, isExpired: Bool
    ) {
        guard let stripe = store?.stripe(place.hash) else { return (.none, false) }
        stripe.lock()
        defer { stripe.unlock() }
        guard let record = stripe.find(key, hash: place.hash), record.kind == .live else { return (.none, false) }
        return TimeToLive.isExpired(deadline: record.expiresAt, now: now.milliseconds)
            ? (.none, true) : (record.version, false)
    }

    // MARK: Entries without a call

    /// S12, then the opening entry of S1.
    mutating func open(_ publication: Publication, _ context: StreamContext) {
        let counted = keeps(.joiningCounts) ? publication.others : publication.redirect.members.map(\.node)
        followers = publication.others.map { Follower(node: $0, counts: counted.contains($0)) }
        housekeeping.calls = nil
        // Without its table the shard cannot tell which calls have taken effect: it refuses all that may be under way.
        let hasLostCalls = publication.isAfterLoss && last.count == 0 && keeps(.lossFloor)
        showCopy(stream: publication.streamStart, now: context.now)
        replayWitnessed(context)
        let floor = hasLostCalls ? settings.wall(at: context.now) + CallTimes.afterLoss : .zero
        append(flags: .opening, floor: floor.milliseconds, context)
        announceCommit(of: last)
    }

    /// Ends the values of those keys whose deadlines have passed.
    mutating func expire(_ keys: [[UInt8]], _ context: StreamContext) {
        guard role.isPrimary else { return }
        var records: [UInt8] = []
        for key in keys where hasRoom {
            key.withUnsafeBytes { key in
                guard value(of: key, KeyPlace(key, settings.pool), now: context.now).isExpired else { return }
                let tombstone = StreamEntry.Record(key: key)
                if !records.isEmpty, records.count + tombstone.bytes > settings.messageBytes {
                    append(records: exchange(&records, with: []), context)
                }
                let offset = records.count
                records.append(contentsOf: repeatElement(0, count: tombstone.bytes))
                records.withUnsafeMutableBytes { tombstone.write(to: $0.baseAddress! + offset) }
            }
        }
        if !records.isEmpty { append(records: records, context) }
    }

    /// Appends an entry that no call has made.
    mutating func append(
        flags: StreamEntry.Flags = [],
        floor: UInt64 = 0,
        records: [UInt8] = [],
        _ context: StreamContext
    ) {
        var header = nextHeader(call: CallID(client: 0, number: 0, firstOpen: 0, began: floor), flags: flags)
        header.bytes += UInt32(records.count)
        var bytes: [UInt8] = []
        bytes.append(bytesOf: header)
        bytes += records
        let shift = ClockShift(theirs: context.now.milliseconds, ours: context.now)
        bytes.withUnsafeBytes { apply(StreamEntry(start: $0.baseAddress!), shift: shift, context) }
        replicate()
    }

    @inline(__always)
    private func nextHeader(call: CallID, flags: StreamEntry.Flags) -> StreamEntry.Header {
        precondition(role.isPrimary && last.view <= view, "only the primary gives versions, and they grow")
        return StreamEntry.Header(
            bytes: UInt32(StreamEntry.headerBytes),
            flags: flags,
            version: Version(view: view, count: last.view == view ? last.count + 1 : 1),
            previous: last,
            call: call
        )
    }
}
