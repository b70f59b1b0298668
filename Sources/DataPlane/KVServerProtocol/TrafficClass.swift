package import KVCore
import KVMetadata
package import KVWire

/// The requests that share a connection to another node. Each kind of request has its own, so that it never waits
/// behind another kind. So has each caller, so that the other node can let the callers take turns.
///
/// A class's first request opens its connection. That may fail while the open connections work, as when DNS is down.
/// The request then takes a `Detour` (docs/internals/replication.md, "Connections").
///
/// A request whose class fails to connect, or takes 100 ms for it, uses the spare, or else any other open connection
/// but that of the heartbeats. The other event loops hand such requests to the first one. A silent connection that
/// answers before a new one has opened is used again, and an idle one stays while dialling fails. A node replaces each
/// spare every five seconds, but at most one in a second. If that fails repeatedly while heartbeats are answered,
/// `status` reports `cannot_connect`.
package struct TrafficClass: Hashable, Sendable {
    /// In the order in which their connections are offered to the requests of other classes.
    package enum Kind: Int, Sendable {
        /// It is open whenever the class of the heartbeats is. Its only own requests are Gathers: a shard's writes wait
        /// for those, so they should wait neither for a TLS handshake nor behind the pages of copies.
        case spare
        case others, waits, pages, replication, heartbeats
    }

    /// How a request reaches a node without a new connection.
    package enum Detour: Equatable {
        /// It uses the connection of this traffic class.
        case share(TrafficClass)
        /// The connection of the first traffic class becomes that of the second, and the request uses it.
        case move(TrafficClass, to: TrafficClass)
    }

    package static let spare = TrafficClass(.spare)
    package static let replication = TrafficClass(.replication)
    package static let heartbeats = TrafficClass(.heartbeats)

    package let kind: Kind
    private let caller: CallerID

    package init(_ kind: Kind, for caller: CallerID = .unrestricted) {
        self.kind = kind
        self.caller = caller
    }

    package init(of method: Method, for caller: CallerID) {
        switch method {
        case .appendEntries, .reportFlushes: self = .replication
        case .heartbeat, .getCommits: self = .heartbeats
        case .gather: self = .spare
        case .getShardContents, .scan, .getTop: self.init(.pages, for: caller)
        default: self.init(method.mayWait ? .waits : .others, for: caller)
        }
    }

    package var account: SchedulingAccount {
        switch kind {
        case .heartbeats, .replication: .replication
        case .spare: .caller(.nodes)
        // Shards are copied on the nodes' account, also in a cluster that has no tokens.
        case .pages where caller == .unrestricted: .caller(.nodes)
        case .pages, .waits, .others: .caller(caller)
        }
    }

    /// Whether the traffic class keeps its connection however long that is idle.
    package var staysOpen: Bool { [.spare, .replication, .heartbeats].contains(kind) }

    /// Whether the traffic class carries the writes of clients.
    package var forwardsWrites: Bool { kind == .others || kind == .waits }

    /// Chooses the way of a request whose traffic class has no open connection, or returns nil if there is none.
    ///
    /// Heartbeats share with no other class, because a large message would delay them. They take a connection only if
    /// another one remains, and give theirs up if it is the last. So two nodes that hear each other can work together.
    /// - Parameters:
    ///   - open: the classes that have an open connection.
    ///   - hasDialFailed: whether the last attempt to connect has failed. Otherwise it is only slow.
    ///   - isIdle: whether a traffic class's connection has no message under way.
    package func detour(among open: [TrafficClass], hasDialFailed: Bool, isIdle: (TrafficClass) -> Bool) -> Detour? {
        let working = open.filter { $0 != .heartbeats }
            .sorted { ($0.kind.rawValue, $0.caller.rawValue) < ($1.kind.rawValue, $1.caller.rawValue) }
        if self == .heartbeats {
            guard hasDialFailed, working.count > 1 else { return nil }
            return working.last(where: isIdle).map { .move($0, to: .heartbeats) }
        }
        if let shared = working.first { return .share(shared) }
        return hasDialFailed && open.contains(.heartbeats) ? .move(.heartbeats, to: .spare) : nil
    }
}
