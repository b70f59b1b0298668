package import KVAdmin
package import KVRegistry

/// The first phase of a graceful shutdown, in which a node hands its shards over to other nodes.
package struct Handover {
    private static let pollInterval = Duration.milliseconds(10)

    private let node: Node
    private let registry: any Registry
    private let clock: any TaskClock

    package init(_ node: Node, registry: any Registry, clock: any TaskClock) {
        self.node = node
        self.registry = registry
        self.clock = clock
    }

    /// - Parameters:
    ///   - take: gives the registry's contents to the node.
    ///   - didBegin: is called as soon as the node is no longer ready.
    /// - Returns: false if the time has run out before all shards were handed over that others can take.
    package func run(timeout: Duration, take: (RegistrySnapshot) -> Void, didBegin: () -> Void) async -> Bool {
        // Load the latest shard map first, because a very recent change may assign this node's shards to other nodes.
        if let snapshot = try? await registry.read() { take(snapshot) }
        node.beginDraining(milliseconds: UInt64(timeout / .milliseconds(1)))
        didBegin()
        let deadline = clock.now + timeout
        while node.isHandoverPending {
            guard clock.now < deadline else { return false }
            do { try await clock.sleep(for: Self.pollInterval) } catch { return false }
        }
        return true
    }
}
