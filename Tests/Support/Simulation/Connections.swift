internal import KVCore
internal import KVMembership
internal import KVMetadata
internal import KVServerProtocol
internal import KVWire

/// The connections between nodes. As in the server's `LoopDialer`, each `TrafficClass` has its own, which the first
/// request opens, and a request whose connection does not open takes the traffic class's detour.
struct Connections {
    struct Connection: Hashable {
        let link: Link
        private let dialer: UInt64
        private let listener: UInt64
        fileprivate var trafficClass: TrafficClass

        init<Request: RequestMessage>(for request: Request, from: SimulatedProcess, to: SimulatedProcess) {
            link = Link(from.name, to.name)
            dialer = from.number
            listener = to.number
            let caller = (request as? any EnvelopedRequest)?.onBehalfOf ?? .unrestricted
            trafficClass = TrafficClass(of: Request.method, for: caller)
        }

        /// The connection of another traffic class between the same processes.
        fileprivate func of(_ trafficClass: TrafficClass) -> Connection {
            var other = self
            other.trafficClass = trafficClass
            return other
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
    private let takesDetours: Bool

    init(of cluster: SimulatedCluster) {
        lossMilliseconds = cluster.times.lease * 2 / 5
        takesDetours = !cluster.ablations.contains(.detour)
    }

    /// Opens the connection if necessary. Returns nil if it works, or else how and when the request fails.
    mutating func use(_ connection: Connection, now: UInt64) -> (error: RPCError, at: UInt64)? {
        if states[connection] == .open { return nil }
        if states[connection] == .dead { states[connection] = .ending(now + lossMilliseconds) }
        if case .ending(let end) = states[connection], now < end {
            return (RPCError(.deadlineExceeded, "the connection is silent", reason: .indeterminate), end)
        }
        guard blocks[connection.link, default: 0] > 0 else {
            states[connection] = .open
            if connection.trafficClass == .heartbeats { states[connection.of(.spare)] = .open }
            return nil
        }
        // The dialer takes a dead connection for open until it has given it up.
        states = states.filter { if case .ending(let end) = $0.value { now < end } else { true } }
        let open = states.keys.filter { $0 == connection.of($0.trafficClass) }.map(\.trafficClass)
        switch connection.trafficClass.detour(
            among: takesDetours ? open : [],
            hasDialFailed: true,
            isIdle: { _ in true }
        ) {
        case nil: return (RPCError(.unavailable, "no new connection to \(connection.link.to)"), now + 1)
        case .share(let trafficClass): return use(connection.of(trafficClass), now: now)
        case .move(let source, let target):
            states[connection.of(target)] = states.removeValue(forKey: connection.of(source))
            return use(connection.of(target), now: now)
        }
    }

    /// Closes the connections that a server closes when they are idle.
    mutating func closeIdle(on links: [Link]) {
        states = states.filter { !links.contains($0.key.link) || $0.key.trafficClass.staysOpen }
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
}

extension SimulatedCluster {
    /// From now on the cluster tells open connections from new ones.
    package func trackConnections() { connections = Connections(of: self) }

    /// No new connection opens on the link, and the idle ones close. The cluster must track its connections.
    package func blockNewConnections(on link: Link) {
        connections?.closeIdle(on: [link])
        connections?.blocks[link, default: 0] += 1
    }
}
