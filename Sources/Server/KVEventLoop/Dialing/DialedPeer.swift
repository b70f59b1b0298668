internal import KVCore
internal import KVServerProtocol
internal import KVShardMap
internal import KVWire

/// One loop's connections to one other node.
final class DialedPeer {
    /// The reconnect backoff, which doubles from the lower bound to the upper one.
    private static let backoffMilliseconds: ClosedRange<UInt64> = 10...250
    /// A node that has got no heartbeat for this long has left the cluster.
    private static let forgottenMilliseconds: UInt64 = 10_000

    let node: String
    let address: NodeAddress
    /// The connections that take requests. They may not be open yet.
    private(set) var assigned: [TrafficClass: DialedConnection] = [:]
    /// The connection of the traffic class `replication` too, which then needs no hashing.
    private(set) var replication: DialedConnection?
    /// The connection that will replace the spare one once it is open.
    var nextSpare: DialedConnection?
    /// When the last attempt at a spare connection began.
    var renewedAt = LoopTime.zero
    /// Connections that have fallen silent. They stay until a new one opens, because perhaps none can.
    var suspended: [DialedConnection] = []
    private var failedAttempts = 0
    /// The error of the last attempt to connect. No traffic class makes another before `retryAt`.
    private(set) var failure: (error: RPCError, retryAt: LoopTime)?

    init(_ node: String, at address: NodeAddress) {
        self.node = node
        self.address = address
    }

    var connections: [DialedConnection] { assigned.values + suspended + [nextSpare].compactMap(\.self) }

    func isOpen(_ trafficClass: TrafficClass) -> Bool { assigned[trafficClass]?.isOpen == true }

    /// Whether the node gets heartbeats, and has not left one unanswered for `milliseconds`.
    func isHeard(within milliseconds: UInt64, now: LoopTime) -> Bool {
        guard let heartbeats = assigned[.heartbeats], heartbeats.isOpen else { return false }
        return now < heartbeats.usedAt + Self.forgottenMilliseconds
            && now < (heartbeats.silentSince ?? now) + milliseconds
    }

    func detour(for trafficClass: TrafficClass) -> TrafficClass.Detour? {
        trafficClass.detour(among: assigned.keys.filter(isOpen), hasDialFailed: failure != nil) {
            assigned[$0]?.isIdle == true
        }
    }

    /// Gives a connection to a traffic class, and returns the one that it replaces.
    func assign(_ connection: DialedConnection, to trafficClass: TrafficClass) -> DialedConnection? {
        remove(connection)
        connection.trafficClass = trafficClass
        if trafficClass == .replication { replication = connection }
        return assigned.updateValue(connection, forKey: trafficClass)
    }

    func remove(_ connection: DialedConnection) {
        if assigned[connection.trafficClass] === connection { assigned[connection.trafficClass] = nil }
        if replication === connection { replication = nil }
        if nextSpare === connection { nextSpare = nil }
        suspended.removeAll { $0 === connection }
    }

    /// Updates the backoff.
    /// - Parameter error: nil if the node was reached.
    func noteAttempt(_ error: RPCError?, now: LoopTime) {
        let least = Self.backoffMilliseconds.lowerBound
        let most = Self.backoffMilliseconds.upperBound
        // A wrong identity or a TLS failure lasts until an operator fixes the configuration, so retry less often.
        let wait = error?.reason == .wrongPeer ? 4 * most : min(least << min(failedAttempts, 8), most)
        failedAttempts = error == nil ? 0 : failedAttempts + 1
        failure = error.map { ($0, now + wait) }
    }
}
