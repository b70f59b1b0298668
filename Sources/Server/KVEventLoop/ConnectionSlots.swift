internal import KVCore
internal import KVWire
internal import Synchronization

/// Enforces the server's connection limit, in which each connection takes one slot. Some slots are reserved for other
/// nodes and for operators. A client is anonymous until it has authenticated.
///
/// Other nodes open connections for each of their event loops and callers, which may be more than the limit. So their
/// connections give up their slots once they have introduced themselves, as far as the limit on open files allows.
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
    /// How many connections of other nodes may be open without a slot.
    private let spareSockets: Int
    private let gauges: ServerGauges

    init(_ configuration: ServerConfiguration, _ gauges: ServerGauges) {
        limit = configuration.connectionLimit
        unreserved = limit - configuration.reservedLimit
        // This node opens about as many connections as it accepts from other nodes, and those need files too.
        spareSockets = max(0, (configuration.maxSockets ?? OpenFileLimit.maxConnections) - limit) / 2
        self.gauges = gauges
    }

    /// How many connections of other nodes are open without a slot.
    var exemptCount: Int { min(gauges.nodeConnectionCount.load(ordering: .relaxed), spareSockets) }

    /// The number of slots in use, in all event loops.
    var count: Int { gauges.connectionCount.load(ordering: .relaxed) - exemptCount }

    /// Whether all unreserved slots are taken.
    var isCrowded: Bool { count >= unreserved }

    /// Whether fewer than a quarter of the reserved slots are left for connections on trial.
    var isReserveShort: Bool { limit - (count - trials.count) < (limit - unreserved) / 4 }

    mutating func insert(_ connection: Connection.Pointer) {
        if connection.pointee.isOnTrial { trials.append(connection) }
    }

    /// Gives up the slot of a connection that is being closed.
    mutating func remove(_ connection: Connection.Pointer) {
        if connection.pointee.isOnTrial { trials.removeAll { $0 == connection } }
        if connection.pointee.isAnonymous { gauges.anonymousCount.subtract(1, ordering: .relaxed) }
        if connection.pointee.isOfNode { gauges.nodeConnectionCount.subtract(1, ordering: .relaxed) }
        connection.pointee.admission.withdraw()
    }

    /// Stops counting a connection as anonymous.
    func authenticate(_ connection: Connection.Pointer) {
        connection.pointee.admission.authenticate()
        gauges.anonymousCount.subtract(1, ordering: .relaxed)
    }

    /// Counts a connection as anonymous again, because its token was revoked.
    func revoke(_ connection: Connection.Pointer, at now: LoopTime) {
        connection.pointee.admission.revoke(at: now)
        gauges.anonymousCount.add(1, ordering: .relaxed)
    }

    /// Records the revision of a connection's account, and whether the connection is that of another node.
    func update(_ connection: Connection.Pointer, accountRevision: UInt64?, isOfNode: Bool) {
        let wasOfNode = connection.pointee.isOfNode
        connection.pointee.admission.noteAccount(revision: accountRevision, isOfNode: isOfNode)
        if isOfNode != wasOfNode { gauges.nodeConnectionCount.add(isOfNode ? 1 : -1, ordering: .relaxed) }
    }

    /// Whether an authenticated client may stay because anonymous clients hold the ordinary slots. The anonymous
    /// clients may still authenticate, so this rule never uses more than half of the reserved slots.
    func hasSlot(for connection: Connection.Pointer) -> Bool {
        let known = count - gauges.anonymousCount.load(ordering: .relaxed)
        return !connection.pointee.isAnonymous && known <= unreserved
            && count - trials.count < (unreserved + limit) / 2
    }

    /// Lets a connection on trial stay.
    mutating func endTrial(_ connection: Connection.Pointer) {
        connection.pointee.admission.endTrial()
        // Cancel the trial's timeout, unless the connection is closing or has unread responses and needs a deadline.
        if connection.pointee.phase == .open && connection.pointee.output.isEmpty {
            connection.pointee.deadline = .zero
        }
        trials.removeAll { $0 == connection }
    }

    /// The error for a client that gets no slot.
    func refusal(now: MonotonicTime) -> RPCError {
        RPCError(
            .resourceExhausted,
            "too many connections: \(count) (limit \(limit))",
            reason: .overloaded,
            serverTimeMilliseconds: now.milliseconds
        )
    }
}
