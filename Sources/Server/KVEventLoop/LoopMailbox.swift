internal import CLinux
internal import Glibc
internal import KVServerProtocol
internal import KVWire
internal import Synchronization

/// The thread-safe side of an event loop. Other threads use it to hand over new connections and finished responses, and
/// to wake the loop through an eventfd, the `wakeup`.
final class LoopMailbox: Sendable, DeferredResponseSink {
    private struct Handover: @unchecked Sendable {
        let connection: Connection.Pointer
    }

    let epoll: Epoll
    let wakeup: Int32
    private let handovers = Mutex<[Handover]>([])
    private let handoverCount = Atomic<Int>(0)
    private let deferredResponses = Mutex<[DeferredResponse]>([])
    private let hasLate = Atomic(false)
    /// Whether `wake` has already signalled the eventfd since the loop last cleared it.
    private let isRung = Atomic(false)
    /// The loop's thread.
    private let thread = Atomic<pthread_t>(0)
    /// Whether a connection of this loop waits for a response. It is kept up to date only while the server drains.
    let owesAnswers = Atomic(false)
    /// Grows with each iteration of the loop, and so about once a second even if the loop is idle.
    let passCount = Atomic(0)
    /// The time that the loop has spent on anything but waiting for events.
    let busyNanoseconds = Atomic<UInt64>(0)
    /// The responses that the loop's own thread has queued. Only that thread uses this property and `wantsPass`.
    nonisolated(unsafe) let lateFrames = DeferredFrames()
    /// Whether the loop's own thread has asked for another iteration without sleeping.
    nonisolated(unsafe) var wantsPass = false

    /// The epoll tokens that are not connections. No pointer has these values.
    static let wakeupToken: UInt64 = 0
    static let firstListenerToken: UInt64 = 1
    static let lastToken: UInt64 = 255

    init() throws(ServerError) {
        epoll = try Epoll()
        wakeup = eventfd(0, Int32(EFD_NONBLOCK) | Int32(EFD_CLOEXEC))
        // All properties are set, so `deinit` runs after this error and closes `epoll`.
        if wakeup < 0 { throw ServerError(.system, "eventfd: \(String(cString: strerror(errno)))") }
        epoll.add(wakeup, events: Epoll.readable | Epoll.edgeTriggered, token: Self.wakeupToken)
    }

    deinit {
        close(wakeup)
        epoll.close()
    }

    /// Records the calling thread as the loop's thread.
    func claim() { thread.store(pthread_self(), ordering: .relaxed) }

    var isCurrent: Bool { thread.load(ordering: .relaxed) == pthread_self() }

    /// Requests another iteration of the loop. Wake-ups are coalesced, and the loop's own thread needs no system call.
    func wake() {
        if isCurrent {
            wantsPass = true
        } else if !isRung.exchange(true, ordering: .sequentiallyConsistent) {
            ring()
        }
    }

    /// Wakes the loop unconditionally, by writing to the eventfd.
    func ring() {
        var one: UInt64 = 1
        _ = write(wakeup, &one, MemoryLayout<UInt64>.size)
    }

    /// Each write to the eventfd makes one event, so the loop need not read it.
    func clearWakeup() { _ = isRung.exchange(false, ordering: .sequentiallyConsistent) }

    /// Hands a connection over to this loop. The connection is queued before it is registered with epoll, and the loop
    /// drains the queue before it handles events, so the loop never sees an event of a connection it has not adopted.
    func handOver(_ connection: Connection.Pointer) {
        let handover = Handover(connection: connection)
        let socket = connection.pointee.socket
        let interest = connection.pointee.interest
        let token = UInt64(UInt(bitPattern: connection))
        // The lock keeps the loop from adopting, closing and freeing the connection before it is registered.
        handovers.withLock {
            $0.append(handover)
            handoverCount.add(1, ordering: .releasing)
            epoll.add(socket, events: interest, token: token)
        }
    }

    /// Queues a response from any thread. Only the first response in the queue wakes the loop.
    func send(_ answer: DeferredResponse) {
        deferredResponses.withLock { $0.append(answer) }
        if !hasLate.exchange(true, ordering: .acquiringAndReleasing) { wake() }
    }

    func sendFromLoop(_ frame: UnsafeRawBufferPointer, to connection: UInt64) {
        assert(isCurrent, "other threads must use send")
        lateFrames.append(frame, to: connection)
    }

    var hasDeferredResponses: Bool { hasLate.load(ordering: .relaxed) }

    func takeDeferredResponses() -> [DeferredResponse] {
        // Clear the flag before taking the list, so that a thread that appends afterwards wakes the loop again.
        hasLate.store(false, ordering: .sequentiallyConsistent)
        return deferredResponses.withLock { list in
            defer { list = [] }
            return list
        }
    }

    var hasHandovers: Bool { handoverCount.load(ordering: .acquiring) > 0 }

    /// Passes each connection that was handed over since the last call to `body`.
    func takeHandovers(_ body: (Connection.Pointer) -> Void) {
        let taken = handovers.withLock { list in
            defer { list.removeAll(keepingCapacity: true) }
            return list
        }
        handoverCount.subtract(taken.count, ordering: .relaxed)
        for handover in taken { body(handover.connection) }
    }
}
