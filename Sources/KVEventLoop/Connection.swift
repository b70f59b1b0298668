internal import Glibc
internal import KVCore
internal import KVWire

/// A client's connection. One loop owns it and frees its raw memory, so requests need no reference counting.
struct Connection: ~Copyable {
    typealias Pointer = UnsafeMutablePointer<Connection>

    enum Phase {
        case open
        /// No more requests are handled, and the remaining output is being sent.
        case closing
        /// All output was sent. Input is read and discarded, so that a TCP reset cannot destroy the last frame.
        case lingering
    }

    enum Trial {
        case none
        /// The client has sent no request yet.
        case begun
        /// The next request decides whether the connection stays.
        case greeted
        /// The client has sent a token. If that gives it no slot, the next request decides.
        case proved
        /// The client's first request was handled, and the loop must now decide whether it stays.
        case served
        /// The client has asked for the status. It stays until another client needs its slot.
        case guest
    }

    let socket: Int32
    /// Nil if the connection is not encrypted.
    var tls: TLSLayer?
    /// The port of another protocol. It is set until the loop has made the session.
    var port: (any Port)?
    /// Translates gRPC or Redis. It is nil for ShardKV's own protocol, and once the connection is closing.
    var session: (any PortSession)?
    /// The session has more to write, or more requests.
    var hasSessionWork = false
    /// When the session should next check for stalled calls.
    var nextStallCheck = LoopTime.zero
    /// An extra memory charge for a session that stays unauthenticated, for the buffers of TLS and HTTP/2.
    var anonymousBytes = 0
    /// The client has not finished its TLS handshake, or has not presented a required token.
    var isAnonymous = true
    /// When the connection was accepted, or its token revoked. The authentication timeout starts here.
    var acceptedAt = LoopTime.zero
    var protocolState: ServerConnection
    var phase = Phase.open
    /// Unhandled input: an incomplete frame, or complete frames that wait for `output` to drain.
    var input = ByteQueue()
    /// How many bytes the incomplete frame at the start of `input` needs in all, or 0 if whole frames wait.
    var bytesNeeded = 0
    /// The time of the last read, in the loop's busy time.
    var readAt = BusyTime.zero
    var output = ByteQueue()
    /// The next request is a long one, such as a Scan, and must wait in the loop's `TurnQueue`.
    var awaitsTurn = false
    /// Whether the connection is in the loop's `TurnQueue`.
    var isQueued = false
    /// The remaining work of a long answer, and its output so far.
    var longAnswer: (any LongAnswer)?
    var partialAnswer: OutputBuffer?
    /// The peer has proved that it is another node of the cluster.
    var isOfNode = false
    var debts = Debts()
    /// The client has half-closed the connection, and still waits for responses.
    var hasEnded = false
    /// The client has been sent GOAWAY because the server is draining.
    var knowsDraining = false
    /// The epoll events that it is registered for.
    var interest: UInt32
    /// When the connection is closed unless it makes progress. `.zero` means never.
    var deadline: LoopTime
    /// The connection's position in its loop's `ConnectionTable`.
    var index = 0
    /// The bytes that are currently charged to the `ConnectionBudget` for this connection.
    var chargedBytes = 0
    /// Another loop was asked to free memory for this connection.
    var isSpared = false
    /// The bytes transferred since the deadline was set, and the time of the last transfer, on the monotonic clock.
    var movedBytes = 0
    var movedAt = LoopTime.zero
    /// The state of a connection in a reserved slot, until it has shown that it may stay.
    var trial = Trial.none

    init(socket: Int32, number: UInt64, limit: RequestLimit, interest: UInt32, deadline: LoopTime) {
        self.socket = socket
        protocolState = ServerConnection(limit: limit, number: number)
        self.interest = interest
        self.deadline = deadline
    }

    /// The usual state between two requests: no buffered bytes, no pending answers, and no deadline.
    var isAtRest: Bool {
        input.capacity | output.capacity | chargedBytes == 0
            && deadline == .zero && interest == Epoll.readable && phase == .open
    }

    /// The memory that counts against the budget. A small incomplete frame is free, so small requests always get
    /// through.
    var heldBytes: Int {
        let inputBytes = input.capacity > ServerConfiguration.freeInputBytes ? input.capacity : 0
        let sessionBytes = session.map { $0.heldBytes + (isAnonymous ? anonymousBytes : 0) } ?? 0
        return inputBytes + sessionBytes + output.usedBytes + (partialAnswer?.count ?? 0) + (tls?.heldBytes ?? 0)
    }

    /// Backpressure: reading pauses while too many responses are pending. A single large request does not pause it.
    var isPaused: Bool {
        hasEnded || debts.bytes >= ServerConfiguration.owedLimitBytes && debts.count > 1
    }

    /// Whole frames wait until the output has drained.
    var hasWaitingFrames: Bool { bytesNeeded == 0 && !input.isEmpty || hasSessionWork }

    /// Stops handling requests. The connection is closed once its output has been sent.
    mutating func dropSession() {
        session = nil
        hasSessionWork = false
        phase = .closing
    }

    /// Clears the deadline after a frame was consumed, so that the next frame gets its own.
    mutating func beginFrame() {
        if protocolState.isEstablished && trial == .none {
            deadline = .zero
        }
    }

    /// Advances `trial` after a frame was handled.
    mutating func advanceTrial() {
        switch trial {
        // Its request is not known yet, or it is already closing.
        case _ where awaitsTurn || phase != .open: break
        case .none, .proved, .served, .guest: break
        case .begun: trial = .greeted
        case .greeted: trial = .served
        }
    }

    /// Records requests whose responses the handler will deliver later.
    /// - Parameter lateBytes: the size of the records that those requests keep in memory.
    mutating func owe(
        answers: Int,
        to requests: UnsafeRawBufferPointer,
        lateBytes: Int,
        _ handler: some RequestHandler
    ) {
        guard requests.count >= FrameHeader.byteCount else { return }
        let method = Method(rawValue: FrameHeader(reading: requests.baseAddress!).code)
        // Never pause a replication stream: other responses depend on its Store requests.
        if method == .store && handler.isMember(connection: protocolState.number) { return }
        owe(answers: answers, bytes: requests.count + lateBytes, beginningWith: method)
    }

    /// Counts pending responses towards `isPaused`, except for watches and locks, which may wait for a long time.
    /// - Parameter bytes: the size of the requests, and of the records that they keep in memory.
    mutating func owe(answers: Int, bytes: Int, beginningWith method: Method? = nil) {
        if method != .watch, method != .lock { debts.add(count: answers, bytes: bytes) }
    }

    /// Records that pending responses have been delivered.
    mutating func settleDebt(answers: Int) {
        protocolState.owedCount = max(0, protocolState.owedCount - answers)
        debts.settle(count: answers)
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

    /// Closes the socket and frees the connection.
    static func destroy(_ connection: Pointer) {
        close(connection.pointee.socket)
        connection.deinitialize(count: 1)
        connection.deallocate()
    }
}
