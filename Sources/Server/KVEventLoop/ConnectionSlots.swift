internal import KVCore
internal import KVWire
internal import Synchronization

/// Enforces the server's connection limit, in which each connection takes one slot. Some slots are reserved for other
/// nodes and for operators. A client is anonymous until it has authenticated.
///
/// A connection in a reserved slot is on trial. It stays if its first request proves that it is another node, or asks
/// for the status. An authenticated client also stays if anonymous clients hold the ordinary slots. Any other client
/// loses its slot to the next new connection, and other nodes displace clients before they have taken the whole
/// reserve. So a slot is always available.
struct ConnectionSlots {
    let limit: Int
    /// The part of `limit` that is open to all clients.
    let unreserved: Int
    /// The connections on trial, oldest first. They all belong to the loop that accepts connections.
    private(set) var trials: [Connection.Pointer] = []
    private let gauges: ServerGauges

    init(_ configuration: ServerConfiguration, _ gauges: ServerGauges) {
        limit = configuration.connectionLimit
        unreserved = limit - configuration.reservedLimit
        self.gauges = gauges
    }

    /// Whether all unreserved slots are taken.
    var isCrowded: Bool { gauges.connectionCount.load(ordering: .relaxed) >= unreserved }

    /// Whether fewer than a quarter of the reserved slots are left for connections on trial.
    var isReserveShort: Bool {
        limit - (gauges.connectionCount.load(ordering: .relaxed) - trials.count) < (limit - unreserved) / 4
    }

    mutating func insert(_ connection: Connection.Pointer) {
        if connection.pointee.trial != .none { trials.append(connection) }
    }

    mutating func remove(_ connection: Connection.Pointer) {
        if connection.pointee.trial != .none { trials.removeAll { $0 == connection } }
    }

    /// Whether an authenticated client may stay because anonymous clients hold the ordinary slots. The anonymous
    /// clients may still authenticate, so this rule never uses more than half of the reserved slots.
    func hasSlot(for connection: Connection.Pointer) -> Bool {
        let count = gauges.connectionCount.load(ordering: .relaxed)
        let known = count - gauges.anonymousCount.load(ordering: .relaxed)
        return !connection.pointee.isAnonymous && known <= unreserved
            && count - trials.count < (unreserved + limit) / 2
    }

    /// Lets a connection on trial stay.
    mutating func endTrial(_ connection: Connection.Pointer) {
        connection.pointee.trial = .none
        // Cancel the trial's timeout, unless the connection is closing or has unread responses and needs a deadline.
        if connection.pointee.phase == .open && connection.pointee.output.isEmpty {
            connection.pointee.deadline = .zero
        }
        trials.removeAll { $0 == connection }
    }

    /// The error for a client that gets no slot.
    func refusal(now: MonotonicTime) -> RPCError {
        let count = gauges.connectionCount.load(ordering: .relaxed)
        return RPCError(
            .resourceExhausted,
            "too many connections: \(count) (limit \(limit))",
            reason: .overloaded,
            serverTimeMilliseconds: now.milliseconds
        )
    }
}
