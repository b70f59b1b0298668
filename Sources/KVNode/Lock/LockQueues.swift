import KVCore
import Synchronization

/// Who waits for which lock at a primary, in the order of their tickets (L1). No entry records it: after a failover the
/// callers ask again, with their tickets.
final class LockQueues: Sendable {
    struct Place: Sendable {
        let ticket: UInt64
        let call: CallID
        let waitEnd: MonotonicTime
        let mailbox: WaitingRoom.Mailbox
        /// The waiter's number in its loop.
        var waiter: Int

        func isSame(as other: Place) -> Bool { mailbox === other.mailbox && waiter == other.waiter }
        func wake() { mailbox.post(.wake(waiter: waiter)) }
    }

    enum Standing { case first, behind, replaced }

    private let queues = Mutex<[[UInt8]: [Place]]>([:])
    private let lastTicket = Mutex<UInt64>(0)

    /// The wall clock in microseconds, and above all earlier tickets of this node.
    func nextTicket(wall: WallTime) -> UInt64 {
        lastTicket.withLock { last in
            last = max(last + 1, wall.milliseconds &* 1000)
            return last
        }
    }

    /// A repeated call takes the place of its earlier copy, with that copy's ticket and time.
    func enter(_ place: Place, for key: [UInt8]) -> Place {
        queues.withLock { queues in
            var queue = queues.removeValue(forKey: key) ?? []
            defer { queues[key] = queue }
            let call = place.call
            if !call.isNone,
                let index = queue.firstIndex(where: { $0.call.client == call.client && $0.call.number == call.number })
            {
                let earlier = queue[index]
                queue[index] = Place(
                    ticket: earlier.ticket,
                    call: call,
                    waitEnd: min(earlier.waitEnd, place.waitEnd),
                    mailbox: place.mailbox,
                    waiter: place.waiter
                )
                earlier.wake()
                return queue[index]
            }
            queue.insert(place, at: (queue.lastIndex { $0.ticket <= place.ticket } ?? -1) + 1)
            return place
        }
    }

    func standing(of place: Place, for key: [UInt8]) -> Standing {
        queues.withLock { queues in
            guard let index = queues[key]?.firstIndex(where: place.isSame) else { return .replaced }
            return index == 0 ? .first : .behind
        }
    }

    /// Only the first waiter looks at the lock, so it wakes its successor.
    func leave(_ place: Place, for key: [UInt8]) {
        queues.withLock { queues in
            guard let index = queues[key]?.firstIndex(where: place.isSame) else { return }
            queues[key]?.remove(at: index)
            guard let first = queues[key]?.first else { return queues[key] = nil }
            if index == 0 { first.wake() }
        }
    }
}
