import KVCore
import KVStorage
import Synchronization

/// Identifies one owner of one lock, by a keyed hash of both.
struct LockOwnerID: Hashable, Sendable {
    private let hash: UInt64

    init(key: UnsafeRawBufferPointer, owner: UnsafeRawBufferPointer, _ pool: MemoryPool) {
        hash = (pool.hash(key) &* 0x9E37_79B9_7F4A_7C15) ^ pool.hash(owner)
    }
}

/// A Delete whose condition names a lock's owner. It withdraws the Locks that this owner began earlier (rule L4 of
/// docs/internals/replication.md).
struct LockWithdrawal: Sendable {
    let call: CallID
    /// Whether the owner held the lock.
    let hasReleased: Bool
    let executedAt: MonotonicTime

    /// Returns the latest time at which a node can have received a Lock of this age, or nil if the Lock is new. Another
    /// node has measured the age, so this allows for clock drift and for rounding.
    static func latestArrival(ageMilliseconds: Int, now: MonotonicTime) -> MonotonicTime? {
        let age = ageMilliseconds * 94 / 100 - 2
        return age > 0 ? now.earlier(by: UInt64(age)) : nil
    }

    /// Whether it also covers a Lock whose id has the same time. Its response is then a `DelayedResponse`.
    var coversSameMillisecond: Bool { !hasReleased && call.isStandalone }

    /// Whether to keep it for a Lock that arrives later. The release of a client that numbers its calls is not kept,
    /// because the shard refuses the calls that such a client has closed (S5).
    var needsRecord: Bool { !hasReleased || call.isStandalone }

    /// Whether the other call began first, or nil if the ids do not tell. The times of two series are not comparable,
    /// because different nodes may have assigned them.
    func covers(_ other: CallID) -> Bool? {
        if call.isStandalone, other.isStandalone {
            return other.began < call.began || other.began == call.began && coversSameMillisecond
        }
        return other.client == call.client ? other.number < call.number : nil
    }
}

/// A node's recent withdrawals, by which it recognizes a Lock that its owner's Delete has overtaken.
///
/// Ids tell which call began first by their numbers within one client, and by their times if both have no `first_open`,
/// like request ids. For other ids, a forwarded Lock carries the time since a node read it. The primary counts 94% of
/// that to allow for clock drift, and none of the time in sockets or in the network. Counting more could withdraw the
/// owner's next Lock. A failed Delete also withdraws a Lock of the same millisecond; see `DelayedResponse`.
final class LockWithdrawals: Sendable {
    /// How many of the latest cancelled waits are always kept. The same number of releases is kept separately, because
    /// they are much more frequent.
    static let capacity = 3000

    private struct Generations {
        private var newer: [LockOwnerID: LockWithdrawal] = [:]
        private var older: [LockOwnerID: LockWithdrawal] = [:]

        private func latest(of owner: LockOwnerID) -> LockWithdrawal? { newer[owner] ?? older[owner] }

        func covers(_ call: CallID, receivedBy arrival: MonotonicTime?, of owner: LockOwnerID) -> Bool {
            guard let withdrawal = latest(of: owner) else { return false }
            // If the ids do not tell which call began first, the order of arrival decides.
            return withdrawal.covers(call) ?? ((arrival ?? .max) < withdrawal.executedAt)
        }

        mutating func record(_ withdrawal: LockWithdrawal, of owner: LockOwnerID) {
            // A delayed retry must replace neither a later Delete, nor the time of its own first attempt.
            let call = withdrawal.call
            if let known = latest(of: owner), known.covers(call) == true || known.call.isSame(as: call) { return }
            if newer.count >= LockWithdrawals.capacity {
                swap(&newer, &older)
                newer.removeAll(keepingCapacity: true)
            }
            newer[owner] = withdrawal
        }
    }

    private let recent = Mutex((cancellations: Generations(), releases: Generations()))
    /// The latest start time of any recorded Delete. Most new Locks began later, and need no lookup.
    private let newestBegan = Atomic<UInt64>(0)

    /// Records a withdrawal. The caller must hold the shard's lock, as it did to execute the Delete.
    func record(_ withdrawal: LockWithdrawal, of owner: LockOwnerID) {
        newestBegan.max(withdrawal.call.began, ordering: .relaxed)
        recent.withLock { recent in
            if withdrawal.hasReleased {
                recent.releases.record(withdrawal, of: owner)
            } else {
                recent.cancellations.record(withdrawal, of: owner)
            }
        }
    }

    /// Whether the owner has withdrawn the Lock with this id.
    /// - Parameter arrival: see `LockWithdrawal.latestArrival`.
    @inline(__always)
    func covers(_ call: CallID, receivedBy arrival: MonotonicTime?, of owner: @autoclosure () -> LockOwnerID) -> Bool {
        guard arrival != nil || call.began <= newestBegan.load(ordering: .relaxed) else { return false }
        let owner = owner()
        return recent.withLock {
            $0.cancellations.covers(call, receivedBy: arrival, of: owner)
                || $0.releases.covers(call, receivedBy: arrival, of: owner)
        }
    }
}

extension CallID {
    /// Whether the id belongs to no series, like a `request_id`. Only its time orders it among its caller's calls.
    fileprivate var isStandalone: Bool { firstOpen == 0 && !isNone }

    fileprivate func isSame(as other: CallID) -> Bool {
        client == other.client && number == other.number && began == other.began
    }
}
