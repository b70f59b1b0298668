/// The timeouts of the replication protocol, in milliseconds of the monotonic clock. They derive from the lease period;
/// see docs/internals/replication.md#timeouts-and-intervals.
package struct ReplicationTimes: Sendable {
    /// The lease period, which is also the shortest validity of a grant.
    package let lease: UInt64
    /// How long a grant is fresh, which is how long writes wait after a drop.
    package var freshness: UInt64 { 2 * heartbeat }
    /// How long a grant is valid, which is how long reads go on beside a silent replica.
    package var validity: UInt64 { 3 * lease }
    /// The interval between heartbeats, which renew the lease.
    package var heartbeat: UInt64 { lease / 5 }
    /// The interval between heartbeats to a node that shares no shard with this one.
    package var rareHeartbeat: UInt64 { 2 * lease }
    /// How long a request may go unanswered before its link counts as down.
    package var silence: UInt64 { lease / 2 }
    /// How long a request may go unanswered before its node is accused (P6). A drop costs the shard a replica for some
    /// seconds, so the writes rather wait for a short stall.
    package var accusation: UInt64 { 17 * lease / 20 }
    /// An answer that takes this long is late. A healthy node may stall for a quarter of a lease.
    package var lateness: UInt64 { 3 * lease / 10 }
    /// When one fault breaks several links, all of them are usually detected within this time of the first. Together
    /// with `silence`, it keeps R8 from dropping a node that P6 would not accuse yet.
    package var spread: UInt64 { 3 * heartbeat }
    /// The same for nodes that stall, and for a fault that loses only some messages.
    package var longestSpread: UInt64 { 3 * lease / 2 }
    /// The time within which a partitioned node is dropped from its shards. It is also how long a link counts as
    /// unreliable ("late") after a failed or delayed heartbeat.
    package var isolation: UInt64 { 3 * lease }
    /// How long a node still counts as slow after its last slow measurement.
    package var slowness: UInt64 { 10 * lease }
    /// How long a shard's replica list must be unchanged before its primary hands over to one that the map prefers.
    package var settling: UInt64 { 3 * lease }
    /// A disk has failed once its write-ahead log has been unhealthy for `diskFailure`, or one flush has taken
    /// `diskStall`.
    package var diskFailure: UInt64 { 2 * lease }
    package var diskStall: UInt64 { 30 * lease }
    /// How long all flushes must be quick before a disk that has failed counts as good.
    package var diskProbation: UInt64 { 60 * lease }
    /// After a power cut, how long the recovery of a shard with durable writes waits for absent nodes before it
    /// continues without them.
    package var absence: UInt64 { 30 * lease }
    /// How long a read of the registry lets the members of a durable shard below its minimum answer reads.
    package var registryLease: UInt64 { 5 * lease }
    /// How long the winner of a recovery waits for such a lease to expire. The excess allows for clock drift.
    package var winnerPause: UInt64 { 6 * lease }
    /// About how often the timers run.
    package static let tick: UInt64 = 50
    /// How long a shard may keep replicas that cannot reach each other before that is reported.
    package var overdueFailover: UInt64 { 5 * lease }
    /// The timeout for transferring a large value. Such messages use a separate connection, so they do not delay
    /// heartbeats.
    package var bulk: UInt64 { 5 * lease }
    /// How long a forwarded request may go unanswered before it counts as lost. A failover takes less.
    package var forwarding: UInt64 { 2 * lease }
    /// How long a watch's request to another node waits there for a change.
    package var relayedWait: UInt64 { 5 * lease }
    /// The longest time for which a node forwards or retries a client's request, regardless of the request's timeout.
    package var longestCall: UInt64 { 20 * lease }
    /// The initial and the maximum backoff before a dropped node rejoins a shard.
    package var rejoin: ClosedRange<UInt64> { lease...8 * lease }
    /// The longest wait before rejoining for a node that ran out of memory while copying the shard.
    package var longestRejoin: UInt64 { 60 * lease }

    /// The part of a grant's term that its holder uses. The rest allows for clock drift.
    static func held(of term: UInt64) -> UInt64 { term * 94 / 100 }

    /// - Parameter lease: the lease period, at least 100 ms.
    package init(lease: UInt64 = 1000) {
        self.lease = lease
        precondition(lease >= 100, "a lease is longer than what a busy machine takes to run a thread")
        precondition(silence >= 2 * heartbeat, "one lost heartbeat is no silence")
        precondition(silence - heartbeat + spread >= accusation, "R8 also waits for a short stall")
        precondition(rareHeartbeat + silence < isolation, "every node's clock is heard while its last answer counts")
        precondition(registryLease < winnerPause, "an absent member stops reading before a winner serves")
        precondition(heartbeat < Self.held(of: freshness), "a grant is renewed while it is fresh")
        precondition(validity < winnerPause, "a winner's pause also outlasts all grants")
    }
}
