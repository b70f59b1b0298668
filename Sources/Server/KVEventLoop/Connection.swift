internal import CLinux
internal import Glibc
internal import KVCore
import KVMetadata
internal import KVServerProtocol
internal import KVWire

/// A client's connection. One loop owns it and frees its raw memory, so requests need no reference counting. The loop
/// does so only at the end of a pass, so a pointer stays valid for the whole pass, even if the connection is closed.
struct Connection: ~Copyable {
    typealias Pointer = UnsafeMutablePointer<Connection>

    enum Phase {
        case open
        /// No more requests are handled, and the remaining output is being sent.
        case closing
        /// All output was sent. Input is read and discarded, so that a TCP reset cannot destroy the last frame.
        case lingering
        /// The socket and the buffers are gone, and the connection waits to be freed. No other phase follows.
        case closed
    }

    /// It is -1 once the connection is closed, because another connection may get the same descriptor at once.
    private(set) var socket: Int32
    /// Nil if the connection is not encrypted.
    var tls: TLSLayer?
    /// The listener's protocol, if it is not ShardKV's own. It is cleared once the loop has created `session` from it.
    var port: (any Port)?
    /// Translates gRPC or Redis. It is nil for ShardKV's own protocol, and once the connection is closing.
    var session: (any PortSession)?
    /// Whether `session` has more output to write, or more requests for the handler.
    var hasSessionWork = false
    /// When the session should next check for stalled calls.
    var nextStallCheck = LoopTime.zero
    /// An extra memory charge for a session that stays unauthenticated, for the buffers of TLS and HTTP/2.
    var anonymousBytes = 0
    var admission = Admission()
    var protocolState: ServerConnection
    private(set) var phase = Phase.open
    /// Unhandled input: an incomplete frame, or complete frames that wait for `output` to drain.
    var input = ByteQueue()
    var readAhead = ReadAhead()
    var unread = InputAgeTracker()
    /// Whether the last read has left bytes in the socket.
    var hasUnread = false
    /// When the loop last read a part of a large frame.
    var largeFrameReadAt = LoopTime.zero
    /// The total size of the incomplete frame at the start of `input`, or 0 if complete frames are waiting.
    var bytesNeeded = 0
    var output = ByteQueue()
    var schedule: SchedulingState
    /// The epoll events that wait for the connection's turn.
    var events: UInt32 = 0
    /// Whether epoll has been told to keep quiet about the connection until its turn.
    var isParked = false
    /// Whether the next request is a long one, such as a Scan, which gets turns of its own.
    var awaitsTurn = false
    /// The remaining work of a long request, such as a Scan, and the part of its response built so far.
    var incrementalResponse: (any IncrementalResponse)?
    var partialAnswer: OutputBuffer?
    /// Whether the client has half-closed the connection, and still waits for responses.
    var hasEnded = false
    /// Whether the client has been sent GOAWAY because the server is shutting down.
    var knowsDraining = false
    /// The epoll events that the socket is registered for.
    var interest: UInt32
    /// When the connection is closed unless it makes progress. `.zero` means never.
    var deadline: LoopTime
    /// The connection's position in its loop's `ConnectionTable`.
    var index = 0
    /// The bytes that are currently charged to the `ConnectionBudget` for this connection.
    var chargedBytes = 0
    /// Whether the other loops were already asked to free memory in order to spare this connection from eviction.
    var isSpared = false
    /// The bytes transferred since the deadline was set, and the time of the last transfer, on the monotonic clock.
    var movedBytes = 0
    var movedAt = LoopTime.zero
    let probe: SocketProbe

    init(socket: Int32, number: UInt64, limit: RequestLimit, interest: UInt32, deadline: LoopTime) {
        self.socket = socket
        probe = SocketProbe(socket: socket)
        protocolState = ServerConnection(limit: limit, number: number)
        schedule = SchedulingState(number: number)
        self.interest = interest
        self.deadline = deadline
    }

    var isClosed: Bool { phase == .closed }
    var isAnonymous: Bool { admission.isAnonymous }
    var isOfNode: Bool { admission.isOfNode }
    var isOnTrial: Bool { admission.isOnTrial }

    /// Whether the connection is open and waits for its next request, with no buffered bytes and no deadline.
    var isAtRest: Bool {
        input.capacity | output.capacity | chargedBytes == 0
            && deadline == .zero && interest == Epoll.readable && phase == .open
    }

    /// The memory that counts against the budget. A small incomplete frame is free, so small requests always get
    /// through.
    var heldBytes: Int {
        let inputBytes = input.capacity > ServerConfiguration.freeInputBytes ? input.capacity : 0
        let sessionBytes = session.map { $0.heldBytes + (isAnonymous ? anonymousBytes : 0) } ?? 0
        let outputBytes = output.usedBytes + (partialAnswer?.count ?? 0) + (tls?.heldBytes ?? 0)
        return inputBytes + readAhead.bytes.capacity + sessionBytes + outputBytes
    }

    /// Whether an authenticated client is still on trial, as an idle connection of a pool is.
    var waitsForSlot: Bool { isOnTrial && admission.trial != .guest && phase == .open && !isAnonymous }

    /// Whether polls report the arrival of bytes.
    var isWatched: Bool { interest & Epoll.readable != 0 && !isParked }

    /// Whether reading is paused, because the client has half-closed or too many responses are pending.
    var isPaused: Bool { hasEnded || schedule.isHeldBack }

    /// Whether complete requests, or work of the session, are waiting for the output to drain or for a turn.
    var hasWaitingFrames: Bool { bytesNeeded == 0 && !input.isEmpty || hasSessionWork }

    /// Whether a native connection sends requests faster than the loop reads them. The other ports are exempt: HTTP/2
    /// limits the calls of a gRPC connection, and a Redis pipeline is never shed.
    var hasBacklog: Bool { hasUnread && session == nil }

    /// When the next request started to wait. With a backlog, that includes its time in the socket's buffer.
    var waitingSince: LoopTime {
        guard hasBacklog, let arrival = hasWaitingFrames ? protocolState.arrivedAt : unread.since else {
            return schedule.queuedAt
        }
        // A few large values fill the socket without any overload, and refusing them would save little work.
        return min(schedule.queuedAt, max(LoopTime(arrival), largeFrameReadAt))
    }

    /// Stops handling requests. The connection is closed once its output has been sent.
    mutating func dropSession() {
        session = nil
        hasSessionWork = false
        readAhead.discard()
        if !isClosed { phase = .closing }
    }

    /// Ends the stream to the client, which has been sent all output.
    mutating func beginLingering() {
        assert(phase == .closing && output.isEmpty, "only a closing connection without a backlog lingers")
        shutdown(socket, Int32(SHUT_WR))
        input.clear()
        phase = .lingering
    }

    /// Closes the socket, and releases the buffers. Does nothing the second time. A connection that a loop has adopted
    /// is closed through `ClientSockets.close`.
    mutating func close() {
        if isClosed { return }
        phase = .closed
        probe.markClosed()
        Glibc.close(exchange(&socket, with: -1))
        interest = Epoll.none
        awaitsTurn = false
        incrementalResponse = nil
        partialAnswer = nil
        input.clear()
        output.clear()
        dropSession()
        tls = nil
    }

    /// Clears the deadline after a frame was consumed, so that the next frame gets its own.
    mutating func beginFrame() {
        if protocolState.isEstablished && !isOnTrial {
            deadline = .zero
        }
    }

    /// Advances the trial after a frame was handled.
    mutating func advanceTrial() {
        // Do not advance while the request still waits to be handled, or once the connection is closing.
        if awaitsTurn || hasWaitingFrames || readAhead.hasInput || phase != .open { return }
        admission.advanceTrial()
    }

    /// Records that the handler will answer some of the frames in `bytes` later.
    /// - Parameter lateBytes: the size of the records that those requests keep in memory.
    mutating func owe(answers: Int, to bytes: UnsafeRawBufferPointer, lateBytes: Int) {
        var offset = 0
        var waiting = (count: 0, bytes: 0)
        while offset + FrameHeader.byteCount <= bytes.count {
            let header = FrameHeader(reading: bytes.baseAddress! + offset)
            let size = FrameHeader.byteCount + Int(header.payloadLength)
            if Method(rawValue: header.code).mayWait { waiting = (waiting.count + 1, waiting.bytes + size) }
            offset += size
        }
        owe(answers: answers - waiting.count, bytes: max(0, bytes.count - waiting.bytes) + lateBytes)
    }

    /// Counts pending responses towards `isPaused`. Another node is never paused: it has counted what it forwards, and
    /// other responses depend on its AppendEntries requests.
    /// - Parameter bytes: the size of the requests, and of the records that they keep in memory.
    mutating func owe(answers: Int, bytes: Int) {
        if answers > 0, !isOfNode { schedule.changeInFlightRequests { $0.add(count: answers, bytes: bytes) } }
    }

    /// Records that pending responses have been delivered.
    mutating func endInFlightRequest(answers: Int) {
        protocolState.owedCount = max(0, protocolState.owedCount - answers)
        schedule.changeInFlightRequests { $0.settle(count: answers) }
    }

    /// Whether the server requires a token, and this client has presented no valid one.
    func lacksToken(_ handler: some RequestHandler) -> Bool {
        session?.isAnonymous ?? handler.isAnonymous(connection: protocolState.number)
    }

    static func make(
        socket: Int32,
        number: UInt64,
        limit: RequestLimit,
        interest: UInt32,
        deadline: LoopTime
    ) -> Pointer {
        let connection = Pointer.allocate(capacity: 1)
        connection.initialize(
            to: Connection(socket: socket, number: number, limit: limit, interest: interest, deadline: deadline)
        )
        return connection
    }

    /// Frees the connection, and first closes it if necessary.
    static func destroy(_ connection: Pointer) {
        connection.pointee.close()
        connection.deinitialize(count: 1)
        connection.deallocate()
    }
}
