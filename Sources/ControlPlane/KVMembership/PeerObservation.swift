package import KVCore

/// What a node knows of another one at some moment. Successive observations show failovers and their causes.
package struct PeerObservation: Sendable {
    package let node: String
    /// The peer's registered process, or 0 if it has never started.
    package var process: UInt64 = 0
    package var hasAnswered = true
    /// The time of its last answer, or else since when it has been asked.
    package var answeredAt = MonotonicTime.zero
    /// Whether the two nodes share a shard, and so exchange frequent heartbeats.
    package var isPartner = true
    package var isSilent = false
    /// Whether it has been silent for two lease periods, or has exited.
    package var isLost = false
    package var hasExited = false
    package var isLeaving = false
    /// Whether it has left a shard of its own accord.
    package var hasResigned = false
    package var diskFails = false
    package var isSlow = false
    /// The shards that the map assigns to it: those of which its process is a member, those of which an earlier process
    /// still is one, and the others.
    package var held: Set<Int> = []
    package var heldEarlier: Set<Int> = []
    package var lacking: Set<Int> = []

    package init(node: String) { self.node = node }
}
