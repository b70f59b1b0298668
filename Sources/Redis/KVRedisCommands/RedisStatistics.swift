/// What INFO reports of the node behind its port. The counts are those since the node's start.
package struct RedisStatistics: Sendable {
    /// The keys that reading commands have found at this node, or not found. Those of scripts do not count.
    package var lookups = Lookups()
    package var expiredKeys = 0
    package var peakMemoryBytes = 0
    /// The channels and patterns that have subscribers at this node.
    package var channels = 0
    package var patterns = 0
    /// A random number that distinguishes the processes of one node.
    package var process: UInt64 = 0
    /// Whether the node has a write-ahead log.
    package var isDurable = false

    package struct Lookups: Sendable {
        package var hits = 0
        package var misses = 0

        package init() {}
    }

    package init() {}
}
