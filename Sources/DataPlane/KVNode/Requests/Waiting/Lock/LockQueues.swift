import KVCore
import Synchronization

/// The queues of callers that wait for locks at a primary, ordered by ticket (rule L1 of
/// docs/internals/replication.md). A ticket is the time at which a caller first asked for the lock, which `LockTickets`
/// signs. The queues are not replicated: after a failover, the callers retry with their tickets.
final class LockQueues: Sendable {
    struct Place: Sendable {
        let ticket: UInt64
        let call: CallID
        let owner: LockOwnerID
        let waitEnd: MonotonicTime
        let mailbox: WaitingRoom.Mailbox
        /// The number that identifies the waiter within its event loop.
        var waiter: Int
        /// A sequence number that orders places with equal tickets. A retry inherits it from the earlier attempt.
        fileprivate(set) var arrival: UInt64 = 0
        /// Whether its owner has given up (L4). A retry inherits this too.
        fileprivate(set) var isWithdrawn = false

        fileprivate var rank: Rank { Rank(ticket: ticket, arrival: arrival) }
        fileprivate var name: [UInt64]? { call.isNone ? nil : [call.owner.rawValue, call.client, call.number] }

        func isSame(as other: Place) -> Bool { mailbox === other.mailbox && waiter == other.waiter }
        func wake() { mailbox.post(.wake(waiter: waiter)) }
    }

    fileprivate struct Rank: Comparable {
        let ticket: UInt64
        let arrival: UInt64

        static func < (one: Rank, other: Rank) -> Bool { (one.ticket, one.arrival) < (other.ticket, other.arrival) }
    }

    /// The waiters of one lock. No operation scans them all, because there may be a hundred thousand.
    private struct Queue {
        /// The waiters' ranks, in ascending order.
        var ranks: ArraySlice<Rank> = []
        /// The waiters, by arrival number.
        var places: [UInt64: Place] = [:]
        /// The arrival number for each call id, used to recognise retries.
        var calls: [[UInt64]: UInt64] = [:]
        /// The arrival numbers of each owner's waiters, except for the withdrawn ones.
        var owners: [LockOwnerID: Set<UInt64>] = [:]
        var lastArrival: UInt64 = 0

        /// Finds the index of a rank, or its insertion point, by binary search.
        func index(of rank: Rank) -> Int {
            var low = ranks.startIndex
            var high = ranks.endIndex
            while low < high {
                let middle = (low + high) / 2
                if ranks[middle] < rank { low = middle + 1 } else { high = middle }
            }
            return low
        }

        mutating func enter(_ place: Place) -> Place {
            var next = place
            if let earlier = place.name.flatMap({ calls[$0] }).flatMap({ places[$0] }) {
                let waitEnd = min(earlier.waitEnd, place.waitEnd)
                next = Place(
                    ticket: earlier.ticket,
                    call: place.call,
                    owner: earlier.owner,
                    waitEnd: waitEnd,
                    mailbox: place.mailbox,
                    waiter: place.waiter
                )
                next.arrival = earlier.arrival
                next.isWithdrawn = earlier.isWithdrawn
                earlier.wake()
            } else {
                lastArrival += 1
                next.arrival = lastArrival
                ranks.insert(next.rank, at: index(of: next.rank))
                if let name = next.name { calls[name] = next.arrival }
                owners[next.owner, default: []].insert(next.arrival)
            }
            places[next.arrival] = next
            return next
        }

        mutating func apply(_ withdrawal: LockWithdrawal, of owner: LockOwnerID) {
            for arrival in owners[owner]?.sorted() ?? [] {
                // If the ids do not tell which call began first, the order of arrival decides.
                guard let place = places[arrival], withdrawal.covers(place.call) ?? true else { continue }
                places[arrival]?.isWithdrawn = true
                removeFromOwners(place)
                place.wake()
            }
        }

        private mutating func removeFromOwners(_ place: Place) {
            owners[place.owner]?.remove(place.arrival)
            if owners[place.owner]?.isEmpty == true { owners[place.owner] = nil }
        }

        /// Removes a waiter. Only the first waiter watches the lock, so it must wake its successor when it leaves.
        mutating func leave(_ place: Place) {
            guard places[place.arrival]?.isSame(as: place) == true else { return }
            places[place.arrival] = nil
            if let name = place.name { calls[name] = nil }
            removeFromOwners(place)
            guard ranks.first == place.rank else { return _ = ranks.remove(at: index(of: place.rank)) }
            ranks.removeFirst()
            // An ArraySlice retains its removed elements. Copy it to free them.
            if ranks.startIndex > ranks.count { ranks = Array(ranks)[...] }
            if let first = ranks.first { places[first.arrival]?.wake() }
        }
    }

    enum Standing { case first, behind, replaced, withdrawn }

    private let queues = Mutex<[[UInt8]: Queue]>([:])
    private let isEmpty = Atomic(true)
    private let lastTicket = Mutex<UInt64>(0)

    /// Returns a new ticket: the wall clock in microseconds, raised above all earlier tickets of this node.
    func nextTicket(wall: WallTime) -> UInt64 {
        lastTicket.withLock { last in
            last = max(last + 1, wall.milliseconds &* 1000)
            return last
        }
    }

    func hasWaiters(for key: UnsafeRawBufferPointer) -> Bool {
        !isEmpty.load(ordering: .relaxed) && queues.withLock { [key = Array(key)] in $0[key] != nil }
    }

    /// Queues a waiter. A retry replaces its earlier attempt, keeps that attempt's ticket, and does not extend its
    /// wait.
    func enter(_ place: Place, for key: [UInt8]) -> Place {
        queues.withLock { queues in
            isEmpty.store(false, ordering: .relaxed)
            return queues[key, default: Queue()].enter(place)
        }
    }

    func standing(of place: Place, for key: [UInt8]) -> Standing {
        queues.withLock { queues in
            guard let queue = queues[key], let queued = queue.places[place.arrival], queued.isSame(as: place) else {
                return .replaced
            }
            if queued.isWithdrawn { return .withdrawn }
            return queue.ranks.first == place.rank ? .first : .behind
        }
    }

    /// Ends the waits that an owner's Delete withdraws. The caller must hold the shard's lock.
    func apply(_ withdrawal: LockWithdrawal, of owner: LockOwnerID, for key: [UInt8]) {
        queues.withLock { $0[key]?.apply(withdrawal, of: owner) }
    }

    func leave(_ place: Place, for key: [UInt8]) {
        queues.withLock { queues in
            queues[key]?.leave(place)
            if queues[key]?.ranks.isEmpty == true { queues[key] = nil }
            isEmpty.store(queues.isEmpty, ordering: .relaxed)
        }
    }
}
