import KVCluster
import KVCore
import KVSharding

/// The grants that a node has given and received. A grant lets a process serve reads for one lease period, and a
/// replica needs one from every other replica of its shard (rule R7 of docs/replication.md). A replica that lacks a
/// grant forwards its reads.
struct Grants: Sendable {
    private let times: ReplicationTimes
    /// For each peer process, the expiry time of the last grant that this node gave it.
    private var given: [UInt64: MonotonicTime] = [:]
    /// For each peer, the expiry time of its last grant to this node, and the process that gave the grant.
    private var received: [String: (until: MonotonicTime, process: UInt64)] = [:]

    init(times: ReplicationTimes) { self.times = times }

    // MARK: Giving

    mutating func give(to process: UInt64, now: MonotonicTime) {
        if given[process] == nil { given = given.filter { $0.value > now } }
        precondition(given[process] ?? .zero <= now + times.lease, "no grant is shortened")
        given[process] = now + times.lease
    }

    /// Whether the replica may still answer reads by a grant of this node.
    func isValid(for replica: ShardView.Replica, at now: MonotonicTime) -> Bool {
        now < given[replica.process] ?? .zero
    }

    // MARK: Receiving

    /// Records a grant from a peer.
    /// - Parameter requestedAt: when the grant was requested. Its period starts then, because the response may have
    ///   been delayed.
    mutating func receive(from node: String, process: UInt64, requestedAt: MonotonicTime, now: MonotonicTime) {
        precondition(requestedAt <= now, "R7: no grant counts from a time that is still to come")
        received[node] = (requestedAt + times.held, process)
    }

    /// Whether this node holds an unexpired grant from any process of `node`.
    func isGranted(by node: String, at now: MonotonicTime) -> Bool { now < received[node]?.until ?? .zero }

    /// Returns when the first of these processes' grants expires, or `max` if there are none.
    /// - Parameters:
    ///   - grantors: the process of each other replica, by its node.
    ///   - acceptsAnyProcess: also counts grants from another process of a replica's node. Only mutation tests set it:
    ///     it is unsafe, because the replica's own process may still run and knows nothing of those grants.
    func leaseEnd(from grantors: [String: UInt64], acceptsAnyProcess: Bool = false) -> MonotonicTime {
        grantors.reduce(.max) { end, other in
            guard let grant = received[other.key], grant.process == other.value || acceptsAnyProcess else {
                return .zero
            }
            return min(end, grant.until)
        }
    }
}
