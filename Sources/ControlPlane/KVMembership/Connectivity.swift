package import KVCore

/// The paths on which the network may be holding up requests to a node (rule S11 of docs/internals/replication.md).
///
/// A peer is *silent* if it answers no heartbeat, or if it reports that it cannot reach the node and its own heartbeats
/// do not arrive. A refused connection counts as silence, because a firewall may have rejected it. If a node accepts
/// writes without its silent peers, they may never return, so that time counts as an outage only once they have. It
/// does not count if they announced their shutdown.
package struct Connectivity: Sendable {
    /// Whether the node has lost contact with most of its peers. It may then have lost contact with its clients too.
    package enum Isolation: Sendable {
        /// The node is in contact with at least half of its peers, or accepts writes while the others are shut down.
        case none
        /// The node has lost contact, but some of its shards accept writes without those peers.
        case acceptingWrites
        /// The node has lost contact, and needs its peers in order to accept writes.
        case cutOff
    }

    /// The peers whose requests may be held up, each with the time of the last contact.
    package let silentPeers: [String: MonotonicTime]
    package let isolation: Isolation

    package init(silentPeers: [String: MonotonicTime], isolation: Isolation) {
        self.silentPeers = silentPeers
        self.isolation = isolation
    }
}
