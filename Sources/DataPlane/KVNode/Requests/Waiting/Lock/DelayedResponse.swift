import KVCore
import KVReplica
import KVWire

/// Delays the response to a Delete by at least a millisecond, the resolution of the time in a request id. A Lock that
/// the caller begins after this response therefore has a later time than the Delete, and is not withdrawn by it (rule
/// L4 of docs/internals/replication.md).
final class DelayedResponse: Waiter {
    /// Two, because the clock's current millisecond may be about to end.
    private static let delayMilliseconds: UInt64 = 2

    private let response: MutationResponse
    private let dependency: Dependency
    /// The request's frame, without its payload.
    private let frame: NodeRequest
    private let readyAt: MonotonicTime
    private unowned let gate: CommitGate

    init(
        _ response: MutationResponse,
        after dependency: Dependency,
        to frame: NodeRequest,
        in room: WaitingRoom,
        gate: CommitGate
    ) {
        self.response = response
        self.dependency = dependency
        self.frame = frame.with(payload: UnsafeRawBufferPointer(start: nil, count: 0))
        self.gate = gate
        readyAt = room.loop.node.environment.now + Self.delayMilliseconds
        super.init(in: room)
        _ = room.loop.responder.deferReply(to: frame)
        room.book(512 + response.value.count, for: self)
        room.park(self, for: frame)
        // The room's own schedule is up to 100 ms late if it has many waiters.
        room.loop.node.environment.after(milliseconds: Self.delayMilliseconds) { [mailbox = room.mailbox, number] in
            mailbox.post(.wake(waiter: number))
        }
    }

    override func run(now: MonotonicTime, budget: inout Int) {
        guard now >= readyAt else { return room.schedule(self, at: readyAt) }
        room.remove(self)
        room.loop.responder.resume(frame, now: now) { gate.send(response, after: dependency, $0) }
    }
}
