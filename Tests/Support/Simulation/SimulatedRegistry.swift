package import KVRegistry

/// The registry of a simulated cluster: its rules are the real ones, its troubles are drawn.
package struct SimulatedRegistry {
    package var table = RegistryTable()
    package var delayMilliseconds: ClosedRange<UInt64> = 1...5
    /// The nodes that cannot reach the registry, or nil if no node can.
    package var cutOff: Set<String>? = []
    /// How many faults of its own network keep each node from the registry.
    var brokenLinks: [String: Int] = [:]
    /// The registry makes one more change, and goes away before it tells anybody.
    var failsAtNextChange = false
    /// How often the answer to a change is lost after it was made.
    package var lossProbability = 0.0

    /// While the registry holds a backup: what it held before, and the processes that remember that.
    var lost: (table: RegistryTable, witnesses: Set<UInt64>)?

    /// What is left of a registry whose newest state is lost for good, until it is rebuilt.
    struct Wreck {
        let table: RegistryTable
        /// Running nodes still reach the old registry, as when lost members of etcd come back.
        let isOldOneReachable: Bool
    }

    var wreck: Wreck?

    package init() {}

    /// What a process finds when it opens the registry.
    var foundTable: RegistryTable { wreck?.table ?? table }
    var foundEntries: [RegistryEntry] { foundTable.entries(since: 0) }

    mutating func heal() {
        delayMilliseconds = 1...5
        cutOff = []
        lossProbability = 0
        failsAtNextChange = false
    }

    func isUnreachable(from node: String) -> Bool {
        cutOff?.contains(node) ?? true || brokenLinks[node, default: 0] > 0
    }

    /// A process refuses to use a registry that is older than what it has seen.
    func isAway(for node: String, _ process: UInt64) -> Bool {
        isUnreachable(from: node) || lost?.witnesses.contains(process) == true || wreck?.isOldOneReachable == false
    }
}
