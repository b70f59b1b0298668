internal import Glibc
internal import KVCore
internal import KVWire

/// One client, owned by one loop. It lives in raw memory that its loop frees: nothing on the way of a request counts
/// references.
struct Connection: ~Copyable {
    typealias Pointer = UnsafeMutablePointer<Connection>

    enum Phase {
        case open
        /// A last frame is on its way out.
        case closing
        /// Everything is sent; what still arrives is thrown away, so that the client can read the last frame.
        case lingering
    }

    enum Trial {
        case none
        /// It has asked for nothing yet.
        case begun
        /// Its next request tells.
        case greeted
        /// It has shown a token. If that gives it no place, its next request tells.
        case proved
        /// It has asked for something.
        case served
        /// It has asked for the status, and stays until another one needs its place.
        case guest
    }

    let socket: Int32
    /// Nil = its bytes are on the socket as they are.
    var tls: TLSLayer?
    /// Of a port with another protocol, until its loop has made the session.
    var port: (any Port)?
    /// Nil = it speaks ShardKV's own protocol, or it is not open any more.
    var session: (any PortSession)?
    /// The session has more to write, or more requests.
    var hasSessionWork = false
    /// When the session looks for slow calls, on the monotonic clock.
    var nextStallCheck: UInt64 = 0
    /// What is booked for the libraries of a session that stays anonymous.
    var anonymousBytes = 0
    /// It is in its handshake, or has not shown the token that the server wants.
    var isAnonymous = true
    /// By the monotonic clock.
    var acceptedAt: UInt64 = 0
    var protocolState: ServerConnection
    var phase = Phase.open
    /// What arrived and is not handled yet: an incomplete frame, or whole ones that wait for `output` to drain.
    var input = ByteQueue()
    /// How many bytes the incomplete frame at the start of `input` needs in all; 0 = whole frames wait.
    var bytesNeeded = 0
    /// When what was read last came, in the loop's busy time.
    var readAt: UInt64 = 0
    var output = ByteQueue()
    /// `input` begins with a request that is not short, or one is answered in part.
    var awaitsTurn = false
    /// It is in its loop's `turns`.
    var isQueued = false
    /// What is left to do of an answer, and what there is of it.
    var longAnswer: (any LongAnswer)?
    var partialAnswer: OutputBuffer?
    /// It belongs to another node of the cluster, as far as its requests tell.
    var isOfNode = false
    /// Of requests whose answers are still to come, by estimate.
    var owedBytes = 0
    /// The client sends no more, and waits for answers.
    var hasEnded = false
    /// It was told that the server is draining.
    var knowsDraining = false
    /// The epoll events that it is registered for.
    var interest: UInt32
    /// When it is closed unless something happens before, on the monotonic clock; 0 = never.
    var deadline: UInt64
    /// Its place in its loop's list.
    var index = 0
    /// What was booked for it of the memory that all connections share.
    var chargedBytes = 0
    /// Another loop was asked for memory on its behalf.
    var isSpared = false
    /// Bytes that have moved since the deadline was set, and when some did last, on the monotonic clock.
    var movedBytes = 0
    var movedAt: UInt64 = 0
    /// It has one of the reserved connections, and must show first that it is entitled to it.
    var trial = Trial.none

    init(socket: Int32, number: UInt64, limits: Limits, interest: UInt32, deadline: UInt64) {
        self.socket = socket
        protocolState = ServerConnection(limits: limits, number: number)
        self.interest = interest
        self.deadline = deadline
    }

    /// It holds nothing, owes nothing and waits for requests, without a deadline: what it always does between two of
    /// them.
    var isAtRest: Bool {
        input.capacity | output.capacity | chargedBytes == 0
            && deadline == 0 && interest == Epoll.readable && phase == .open
    }

    /// The memory that counts. What little an incomplete small frame takes does not, so that small requests get through
    /// at any time.
    var heldBytes: Int {
        let inputBytes = input.capacity > ServerConfiguration.freeInputBytes ? input.capacity : 0
        let owed = owedBytes > ServerConfiguration.freeOwedBytes ? owedBytes : 0
        let sessionBytes = session.map { $0.heldBytes + (isAnonymous ? anonymousBytes : 0) } ?? 0
        return inputBytes + sessionBytes + owed + output.usedBytes + (partialAnswer?.count ?? 0) + (tls?.heldBytes ?? 0)
    }

    /// Nothing more is read of it until answers have come. One large request alone does not keep the next ones waiting.
    var isPaused: Bool {
        hasEnded || owedBytes >= ServerConfiguration.owedLimitBytes && protocolState.owedCount > 1
    }

    /// Whole frames wait until the output has drained.
    var hasWaitingFrames: Bool { bytesNeeded == 0 && !input.isEmpty || hasSessionWork }

    static func make(
        socket: Int32,
        number: UInt64,
        limits: Limits,
        interest: UInt32,
        deadline: UInt64
    ) -> Pointer {
        let connection = Pointer.allocate(capacity: 1)
        connection.initialize(
            to: Connection(socket: socket, number: number, limits: limits, interest: interest, deadline: deadline)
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
