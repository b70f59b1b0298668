import KVCore
import KVDiskLog
import KVMembership
import KVSharding
import KVStorage
import KVWire
import Synchronization

/// How far a kept copy can be trusted (R9).
struct CopyMark: Sendable {
    /// The copy has most records up to this version.
    var version: Version
    /// `version` is a commit that the replica knew as a member. So the copy has all records up to it, and only
    /// `suspects` may be wrong.
    var isExact = false
    /// The records of the entries that were not committed when the replica ended.
    var suspects: [[UInt8]: Version] = [:]
    /// The deadlines came from the disk, and no member's clock has confirmed them.
    var hasDiskDeadlines = false
    /// What the replica witnessed when it was last a member.
    var sets: [KeptSet] = []
    /// S5: no call that has taken effect in the copy began after this wall time, in milliseconds. Nil = unknown.
    var callCeiling: UInt64?
}

/// S13: a replicated Set that may be done, though its entry never reached this copy.
struct KeptSet: Sendable {
    let request: SetRequest
    /// When its time to live began.
    let takenAt: MonotonicTime

    func taken(at time: WallTime) -> KeptSet {
        KeptSet(request: request, takenAt: MonotonicTime(milliseconds: time.milliseconds))
    }

    /// The Set with the time to live that is left.
    func request(at now: MonotonicTime) -> SetRequest {
        var aged = request
        let elapsed = Int64(clamping: now.milliseconds(since: takenAt))
        if request.ttlMilliseconds > 0 { aged.ttlMilliseconds = max(1, request.ttlMilliseconds - elapsed) }
        return aged
    }
}

/// The records of a shard at a node that has no replica of it: of a replica that has ended, or from the disk.
struct KeptCopy: Sendable {
    let store: ShardStore
    let position: CopyPosition
    /// The version of its newest record or entry.
    let newest: Version
    var mark: CopyMark
    /// No replica of this process has used the store, so its deadlines are by the wall clock.
    var isByWallClock = false

    var state: CopyState { CopyState(position: position, newest: newest, hasWitnessedSets: !mark.sets.isEmpty) }
}

/// R15: a node keeps these until a better copy is complete. They change only under the coordinator's lock.
final class KeptCopies: Sendable {
    private let copies: Mutex<[Int: KeptCopy]>

    init(_ copies: [Int: KeptCopy]) { self.copies = Mutex(copies) }

    subscript(shard: Int) -> KeptCopy? { copies.withLock { $0[shard] } }

    func set(_ copy: KeptCopy?, of shard: Int) { copies.withLock { $0[shard] = copy } }
}

extension ShardStream {
    /// Nil = the node has no replica.
    var copyState: CopyState? {
        guard let store else { return nil }
        // The first pages may come before the stream does.
        let floor = last.isNone && store.statistics.liveCount > 0 ? Version(view: view, count: 0) : .none
        return CopyState(position: position, newest: max(last, floor), hasWitnessedSets: !keptSets.isEmpty)
    }

    /// S13: the Sets that stay with the records if the replica ends now. Those of its earlier time as a member count
    /// until it has caught up.
    var keptSets: [KeptSet] {
        guard role.isMember else { return loggedPosition.isMixed ? mark?.sets ?? [] : [] }
        return keeps(.keptWitness) ? witnessed.sets.map { KeptSet(request: $0.request, takenAt: $0.takenAt) } : []
    }

    /// See `CopyMark.callCeiling`. Only a member's call table is complete, and only once the stream has opened.
    var callCeiling: UInt64? { role.isMember && !opening.isNone ? max(calls.floor, calls.newestBegan) : nil }

    /// The mark that this replica's records have if it ends now.
    var markAtEnd: CopyMark {
        var next = role.isMember ? CopyMark(version: commit, isExact: true) : mark ?? CopyMark(version: .none)
        (next.sets, next.callCeiling) = (keptSets, callCeiling)
        guard let (entries, _) = entries(from: tail.start, maxBytes: .max) else { return next }
        StreamEntry.forEach(in: entries) { entry in
            entry.forEachRecord { record, _ in next.suspects[Array(record.key)] = entry.header.version }
        }
        return next
    }
}
