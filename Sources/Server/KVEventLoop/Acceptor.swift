internal import CLinux
internal import Glibc
internal import KVCore
internal import KVServerProtocol
internal import KVWire
internal import Logging
internal import Synchronization

/// Accepts new connections, and assigns them to the event loops round-robin. The first loop owns it.
struct Acceptor {
    private let configuration: ServerConfiguration
    private let gauges: ServerGauges
    private let logger: Logger
    private let listeners: [Listener]
    private let loops: [LoopMailbox]
    private var nextLoop = 0
    private var lastNumber: UInt64 = 0
    /// When accepting resumes after a shortage of files or memory, on the monotonic clock. Nil if it is not paused.
    private(set) var resumesAt: LoopTime?

    /// No further warning about the shortage is logged before this time.
    private var nextWarning = LoopTime.zero

    /// The most connections that are accepted at once, before the loop returns to its existing connections.
    private static let burst = 64
    private static let pauseMilliseconds: UInt64 = 200
    private static let warningMilliseconds: UInt64 = 60_000

    init(
        listeners: [Listener],
        loops: [LoopMailbox],
        configuration: ServerConfiguration,
        gauges: ServerGauges,
        logger: Logger
    ) {
        self.configuration = configuration
        self.gauges = gauges
        self.logger = logger
        self.listeners = listeners
        self.loops = loops
    }

    private var epoll: Epoll { loops[0].epoll }

    func open() {
        for (index, listener) in listeners.enumerated() {
            epoll.add(listener.socket, events: Epoll.readable, token: LoopMailbox.firstListenerToken + UInt64(index))
        }
    }

    func close() { for listener in listeners { _ = Glibc.close(listener.socket) } }

    /// Accepts the pending connections of the listener with this index.
    mutating func accept(at index: Int, _ sockets: inout ClientSockets) {
        for _ in 0..<Self.burst {
            switch acceptOne(at: index) {
            case .nobodyWaits: return
            case .exhausted(let failure):
                let isNews = pause(at: sockets.clock.passStart)
                sockets.resetDeadlineCheck(to: min(sockets.nextDeadlineCheck, resumesAt ?? .max))
                if isNews {
                    let reason = String(cString: strerror(failure))
                    logger.warning("no new connections are accepted for now", metadata: ["reason": "\(reason)"])
                }
                return
            case .connection(let socket): admit(socket, of: listeners[index], &sockets)
            }
        }
    }

    /// Admits a connection. Near the connection limit it is admitted only provisionally ("on trial", see
    /// `ConnectionSlots`). At the limit it displaces the oldest such connection, or is refused.
    private mutating func admit(_ socket: Int32, of listener: Listener, _ sockets: inout ClientSockets) {
        let count = sockets.slots.count
        let limit = sockets.slots.limit
        if count < sockets.slots.unreserved {
            return welcome(socket, of: listener, to: pickLoop(), at: sockets.clock.passStart)
        }
        if isWorthWarning(at: sockets.clock.passStart) {
            let limits = "limit \(limit), of which \(limit - sockets.slots.unreserved) are reserved"
            logger.warning("new connections are refused: \(count) connections (\(limits)); raise --max-connections")
        }
        if count >= limit {
            guard let oldest = sockets.slots.trials.first else { return refuse(socket, of: listener, &sockets) }
            gauges.turnedAway.add(1, ordering: .relaxed)
            sockets.close(oldest)
        }
        welcome(socket, of: listener, to: loops[0], at: sockets.clock.passStart, isOnTrial: true)
    }

    private mutating func welcome(
        _ socket: Int32,
        of listener: Listener,
        to loop: LoopMailbox,
        at now: LoopTime,
        isOnTrial: Bool = false
    ) {
        gauges.connectionCount.add(1, ordering: .relaxed)
        gauges.anonymousCount.add(1, ordering: .relaxed)
        let stallTimeout = isOnTrial ? configuration.trialMilliseconds : configuration.prefaceTimeoutMilliseconds
        let connection = Connection.make(
            socket: socket,
            number: makeNumber(),
            limit: configuration.requestLimit,
            interest: Epoll.readable,
            deadline: now + stallTimeout
        )
        connection.pointee.admission = Admission(acceptedAt: now, isOnTrial: isOnTrial)
        connection.pointee.tls = listener.makeTLS()
        connection.pointee.port = listener.port
        loop.handOver(connection)
    }

    /// Refuses a client above the connection limit, and sends it the reason.
    private func refuse(_ socket: Int32, of listener: Listener, _ sockets: inout ClientSockets) {
        let output = sockets.output
        gauges.turnedAway.add(1, ordering: .relaxed)
        // A client that expects TLS would take the reason for a sign that this port has none.
        if listener.port == nil, listener.credentials == nil {
            ServerConnection.goAway(sockets.slots.refusal(now: sockets.clock.now), to: output)
        }
        _ = linux_send(socket, output.base, output.count)
        output.clear()
        // Discard the input first. Closing a socket with unread bytes resets it, and the client could miss the reason.
        shutdown(socket, Int32(SHUT_WR))
        _ = recv(socket, sockets.readBuffer.baseAddress, sockets.readBuffer.count, 0)
        Glibc.close(socket)
    }

    private enum Outcome {
        /// A client's non-blocking socket.
        case connection(Int32)
        case nobodyWaits
        /// The system is out of files or memory.
        case exhausted(errno: Int32)
    }

    private func acceptOne(at index: Int) -> Outcome {
        let listener = listeners[index]
        let flags = Int32(SOCK_NONBLOCK.rawValue) | Int32(SOCK_CLOEXEC.rawValue)
        while true {
            let socket = linux_accept4(listener.socket, flags)
            if socket >= 0 { return .connection(socket) }
            switch errno {
            case EMFILE, ENFILE, ENOMEM, ENOBUFS: return .exhausted(errno: errno)
            case EAGAIN: return .nobodyWaits
            // These errors concern one client only, so accept the next one.
            case ECONNABORTED, EINTR, EPROTO, ENETDOWN, ENETUNREACH, EHOSTUNREACH, ENOPROTOOPT, EOPNOTSUPP, EPERM:
                continue
            default: return .exhausted(errno: errno)
            }
        }
    }

    /// Returns a connection number that is unique within this server.
    private mutating func makeNumber() -> UInt64 {
        lastNumber += 1
        return lastNumber
    }

    private mutating func pickLoop() -> LoopMailbox {
        defer { nextLoop = (nextLoop + 1) % loops.count }
        return loops[nextLoop]
    }

    /// Pauses accepting, because a failing `accept` would make the loop spin. Returns whether a warning is due.
    private mutating func pause(at now: LoopTime) -> Bool {
        for listener in listeners { epoll.remove(listener.socket) }
        resumesAt = now + Self.pauseMilliseconds
        return isWorthWarning(at: now)
    }

    /// Limits the rate of warnings.
    private mutating func isWorthWarning(at now: LoopTime) -> Bool {
        if now < nextWarning { return false }
        nextWarning = now + Self.warningMilliseconds
        return true
    }

    mutating func resumeIfDue(at now: LoopTime) {
        guard let due = resumesAt, due <= now else { return }
        resumesAt = nil
        open()
    }
}
