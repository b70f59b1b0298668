internal import KVCluster
internal import KVCore
internal import KVWire

/// The connections between nodes. As in the server's `LoopDialer`, each kind of request and each caller has its own,
/// which the first request opens.
struct Connections {
    struct Connection: Hashable {
        enum Kind { case heartbeats, replication, pages, waits, others }

        let link: Link
        private let dialer: UInt64
        private let listener: UInt64
        fileprivate var kind: Kind
        fileprivate var caller: CallerID

        init<Request: RequestMessage>(for request: Request, from: SimulatedProcess, to: SimulatedProcess) {
            link = Link(from.name, to.name)
            dialer = from.number
            listener = to.number
            caller = request.onBehalfOf
            kind =
                switch Request.method {
                case .appendEntries, .reportFlushes: .replication
                case .heartbeat, .getCommits: .heartbeats
                case .gather, .getShardContents, .scan, .getTop: .pages
                default: Request.method.mayWait ? .waits : .others
                }
        }
    }

    private enum State: Equatable {
        case open
        /// It loses all packets, and its dialer has not sent any yet.
        case dead
        /// Its dialer gives it up at this time.
        case ending(UInt64)
    }

    /// After how many milliseconds of lost packets a dialer gives a connection up.
    private let lossMilliseconds: UInt64
    private var states: [Connection: State] = [:]
    /// How many faults keep each link from opening connections.
    var blocks: [Link: Int] = [:]
    /// When a request last failed for lack of a new connection, although the link's heartbeats had an open one.
    private var needlessDials: [Link: [Method: UInt64]] = [:]

    init(lease: UInt64) { lossMilliseconds = lease * 2 / 5 }

    /// Opens the connection if necessary. Returns nil if it works, or else how and when the request fails.
    mutating func use(_ connection: Connection, for method: Method, now: UInt64) -> (error: RPCError, at: UInt64)? {
        if states[connection] == .open { return nil }
        if states[connection] == .dead { states[connection] = .ending(now + lossMilliseconds) }
        if case .ending(let end) = states[connection], now < end {
            return (RPCError(.deadlineExceeded, "the connection is silent", reason: .indeterminate), end)
        }
        guard blocks[connection.link, default: 0] > 0 else {
            states[connection] = .open
            return nil
        }
        var heartbeats = connection
        heartbeats.kind = .heartbeats
        heartbeats.caller = .unrestricted
        if states[heartbeats] == .open { needlessDials[connection.link, default: [:]][method] = now }
        return (RPCError(.unavailable, "no new connection to \(connection.link.to)"), now + 1)
    }

    /// Closes the connections that a server closes when they are idle.
    mutating func closeIdle(on links: [Link]) {
        states = states.filter { !links.contains($0.key.link) || [.heartbeats, .replication].contains($0.key.kind) }
    }

    /// The open connections lose all packets from now on.
    mutating func kill(on links: [Link]) {
        for (connection, state) in states where state == .open && links.contains(connection.link) {
            states[connection] = .dead
        }
    }

    mutating func heal() {
        blocks = [:]
        states = states.filter { $0.value == .open }
    }

    /// Recognizes `KnownFailure.needsNewConnection`: whether such a request has failed on the link since that time.
    func hasDialledNeedlessly(_ link: Link, for method: Method, since time: UInt64) -> Bool {
        needlessDials[link]?[method] ?? 0 >= time
    }
}
