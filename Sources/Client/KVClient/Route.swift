internal import KVWire
internal import Synchronization

/// The nodes to which a shard's requests go. They come from the shard's newest view (the list of its current replicas
/// that servers report), or from the shard map while no view is known. A route is immutable: a newer view replaces it.
package final class Route: Sendable {
    package let shard: Int
    /// The replicas that serve the shard, with the primary first. The list may be empty.
    package let nodes: [NodeState]
    /// The view's number, or `View.Number.unknown` if no server has reported a view.
    package let view: UInt64
    /// A number that changes when the primary restarts, or 0 if it is unknown.
    let primaryIncarnation: UInt64
    /// All nodes that the client knows. Any of them can report the newest view if the replicas are unreachable.
    private let everyone: [String]
    /// A counter that balancers use as a round-robin position or as a random seed.
    private let turn: Atomic<UInt64>

    package init(
        shard: Int,
        nodes: [NodeState],
        view: UInt64 = View.Number.unknown,
        primaryIncarnation: UInt64 = 0,
        everyone: [String] = [],
        turn: UInt64 = 0
    ) {
        self.shard = shard
        self.nodes = nodes
        self.view = view
        self.primaryIncarnation = primaryIncarnation
        self.everyone = everyone
        self.turn = Atomic(turn)
    }

    package var members: [String] { nodes.map(\.name) }
    /// All known nodes that are not in `nodes`, including joining replicas.
    var others: [String] { everyone.filter { name in !nodes.contains { $0.name == name } } }
    var hasView: Bool { view != View.Number.unknown }

    func nextTurn() -> UInt64 { turn.wrappingAdd(1, ordering: .relaxed).newValue }
}
