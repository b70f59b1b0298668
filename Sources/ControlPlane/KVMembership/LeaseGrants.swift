import KVCore
import KVMetadata
import KVShardMap

/// The grants that a node has given and received (rules R7 and P1 of docs/internals/replication.md). A replica needs
/// one from every other replica of its shard in order to serve reads. A grant is *fresh* for a short time, and *valid*
/// for a longer one.
struct LeaseGrants: Sendable {
    /// For how many milliseconds a grant is fresh, and valid.
    struct Terms: Sendable, Equatable {
        let fresh: UInt64
        let valid: UInt64
    }

    /// When a grant stops being fresh, and valid.
    struct Ends: Sendable, Equatable {
        var fresh = MonotonicTime.zero
        var valid = MonotonicTime.zero
    }

    private let disabled: Ablations
    /// For each peer process, the latest ends among all grants that this node has given it.
    private var given: [UInt64: Ends] = [:]
    /// For each peer, the ends of its last grant to this node, and the process that gave the grant.
    private var received: [String: (ends: Ends, process: UInt64)] = [:]

    init(disabled: Ablations = []) { self.disabled = disabled }

    // MARK: Giving

    /// Records a grant. Shorter terms end no earlier grant, because the peer may never receive this one.
    mutating func give(_ terms: Terms, to process: UInt64, now: MonotonicTime) {
        precondition(terms.fresh <= terms.valid, "P3: a lone member waits for the longer term")
        if given[process] == nil { given = given.filter { $0.value.valid > now } }
        let earlier = disabled.contains(.longestGrant) ? Ends() : ends(givenTo: process)
        given[process] = Ends(
            fresh: max(earlier.fresh, now + terms.fresh),
            valid: max(earlier.valid, now + terms.valid)
        )
    }

    func ends(givenTo process: UInt64) -> Ends { given[process] ?? Ends() }

    // MARK: Receiving

    /// Records a grant from a peer.
    /// - Parameter requestedAt: when the grant was requested. Its terms start then, because the response may have been
    ///   delayed.
    mutating func receive(_ terms: Terms, from node: String, process: UInt64, requestedAt: MonotonicTime) {
        let ends = Ends(
            fresh: requestedAt + ReplicationTimes.held(of: terms.fresh),
            valid: requestedAt + ReplicationTimes.held(of: terms.valid)
        )
        received[node] = (ends, process)
    }

    /// Whether this node holds a valid grant from any process of `node`.
    func isGranted(by node: String, at now: MonotonicTime) -> Bool { now < received[node]?.ends.valid ?? .zero }

    /// Returns until when the grants of these processes are all valid, and all but one are fresh (P2). That is `max` if
    /// there are none.
    ///
    /// A grant of another process of the same node does not count, because the replica's own process may still run, and
    /// knows nothing of that grant.
    /// - Parameter grantors: the process of each other replica, by its node.
    func leaseEnd(from grantors: [String: UInt64]) -> MonotonicTime {
        let grants = grantors.map { node, process in
            received[node].flatMap { $0.process == process || disabled.contains(.twins) ? $0.ends : nil } ?? Ends()
        }
        let valid = grants.map(\.valid).sorted().dropFirst(disabled.contains(.validGrants) ? 1 : 0)
        let fresh = grants.map(\.fresh).sorted().dropFirst(disabled.contains(.freshGrants) ? 2 : 1)
        return min(valid.first ?? .max, fresh.first ?? .max)
    }
}
