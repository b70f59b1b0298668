package import KVCore

/// The clocks of the machine on which a node runs. Tests simulate them.
package protocol HostClocks: Sendable {
    /// The monotonic clock.
    var now: MonotonicTime { get }
    /// The host's wall clock, which may be wrong. The node's parts use `ClusterClock` instead.
    var wall: WallTime { get }
}
