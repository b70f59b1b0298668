import KVCore
import KVStorage
import KVWire

/// A Set or a Delete. Its bytes hold while it is executed.
struct Write {
    /// Its deadline is not set yet.
    var record: StreamEntry.Record
    var place: KeyPlace
    /// Not negative; 0 = never expires.
    var ttlMilliseconds: Int64 = 0
    var call: CallID
    var ifVersion = Version.none
    var ifAbsent = false
    var isDurable = false
    /// S12: a witness has taken it, so it may be done already, and no limit refuses it.
    var isWitnessed = false
    /// This node has given it its id.
    var isNamedHere = false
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
    enum Execution {
        /// - isRepeated: the call table had the result.
        case done(CallResult, isRepeated: Bool)
        case refused(Refusal)
    }

    /// Executes a write against the newest records, committed or not.
    /// - Parameter diskRefusal: why the disks cannot give the write its level of durability.
    @inline(__always)
    mutating func execute(_ write: Write, diskRefusal: Refusal? = nil, _ context: StreamContext) -> Execution {
        guard role.isPrimary, let store else { return .refused(.wrongView(shard: shard)) }
        switch keeps(.callTable) ? calls.find(write.call) : .new {
        case .known(let result): return .done(result, isRepeated: true)
        case .tooOld: return .refused(.tooOld(floor: calls.floor))
        case .new: break
        }
        if !write.isWitnessed, let refusal = refusal(of: write, context) ?? diskRefusal { return .refused(refusal) }

        var header = nextHeader(call: write.call, flags: write.isDurable ? .durable : [])
        var record: StreamEntry.Record? = write.record
        if write.ttlMilliseconds > 0 {
            let deadline = TimeToLive.deadline(ttlMilliseconds: write.ttlMilliseconds, now: context.now.milliseconds)
            record?.deadline = min(deadline, TimeToLive.latest)
        }
        if write.record.kind != .live || write.ifAbsent || !write.ifVersion.isNone {
            let (current, isExpired) = value(of: write.record.key, write.place, now: context.now)
            if write.ifAbsent && !current.isNone || !write.ifVersion.isNone && write.ifVersion != current {
                header.flags.insert(.conditionFailed)
                header.current = current
                // The result depends on the value's expiry, so the entry removes the value at all replicas.
                record = isExpired ? StreamEntry.Record(key: write.record.key) : nil
                if record == nil, !keeps(.entryForEveryWrite) {
                    return .done(
                        CallResult(version: last, current: current, isConditionFailed: true),
                        isRepeated: false
                    )
                }
            } else if write.record.kind != .live, current.isNone, !isExpired, !write.isDurable {
                // A durable Delete writes its tombstone all the same: a disk may have dropped an earlier one.
                record = nil
            }
        }

        if write.isDurable { noteDurableEntry() }
        if let record {
            guard
                settings.put(
                    record,
                    header.version,
                    in: store,
                    at: write.place,
                    ignoresLimit: write.isWitnessed,
                    context
                )
            else { return .refused(.memoryFull) }
            header.bytes += UInt32(record.bytes)
        }
        if !followers.isEmpty {
            let start = tail.append(count: Int(header.bytes))
            start.storeBytes(of: header, as: StreamEntry.Header.self)
            record?.write(to: start + StreamEntry.headerBytes)
        }
        note(header)
        replicate()
        let isFailed = header.flags.contains(.conditionFailed)
        return .done(CallResult(version: last, current: header.current, isConditionFailed: isFailed), isRepeated: false)
    }

    /// Why this replica takes no new call now.
    @inline(__always)
    func refusal(of write: Write, _ context: StreamContext) -> Refusal? {
        let wall = settings.wall(at: context.now)
        if write.call.began > wall.milliseconds &+ CallTimes.ahead, write.call.began - 1 > calls.floor {
            return .tooOld(floor: calls.floor)
        }
        if !hasEnoughMembers { return .notReady(shard: shard) }
        if role.isFull, write.record.kind == .live { return .replicaFull(shard: shard) }
        let hasRoomForCall = settings.hasRoomForCalls || write.isNamedHere || calls.hasRoom(for: write.call)
        return hasRoom && hasRoomForCall ? nil : .overloaded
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
        replayWitnessed(context)
        let floor = hasLostCalls ? settings.wall(at: context.now) + CallTimes.afterLoss : .zero
        append(flags: .opening, floor: floor.milliseconds, context)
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
        assert(role.isPrimary && last.view <= view, "only the primary gives versions, and they grow")
        return StreamEntry.Header(
            bytes: UInt32(StreamEntry.headerBytes),
            flags: flags,
            version: Version(view: view, count: last.view == view ? last.count + 1 : 1),
            previous: last,
            call: call,
            current: .none
        )
    }
}
