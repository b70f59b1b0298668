internal import KVWire
internal import Synchronization

/// Where a shard's requests go: the members of its newest view, or the nodes of the shard map as long as no view is
/// known. Never changed: a newer view is another route.
package final class Route: Sendable {
    package let shard: Int
    /// Those that answer for the shard, the primary first; empty = none.
    package let nodes: [NodeState]
    /// The view's replicas that still copy the shard.
    let joining: [String]
    /// The view's number; `View.Number.unknown` = no server has told a view.
    package let view: UInt64
    /// Tells the primary's processes apart; 0 = unknown.
    let primaryIncarnation: UInt64
    /// A server is known to find the shards of keys as the client does (S10).
    let isConfirmed: Bool
    /// All nodes that the client knows. In need, any of them can tell the newest view.
    private let everyone: [String]
    /// For balancers: whose turn it is, or the seed of a choice.
    private let turn: Atomic<UInt64>

    package init(
        shard: Int,
        nodes: [NodeState],
        joining: [String] = [],
        view: UInt64 = View.Number.unknown,
        primaryIncarnation: UInt64 = 0,
        isConfirmed: Bool = false,
        everyone: [String] = [],
        turn: UInt64 = 0
    ) {
        self.shard = shard
        self.nodes = nodes
        self.joining = joining
        self.view = view
        self.primaryIncarnation = primaryIncarnation
        self.isConfirmed = isConfirmed
        self.everyone = everyone
        self.turn = Atomic(turn)
    }

    package var members: [String] { nodes.map(\.name) }
    /// The nodes that do not answer for the shard.
    var others: [String] { everyone.filter { name in !nodes.contains { $0.name == name } } }
    var hasView: Bool { view != View.Number.unknown }

    func nextTurn() -> UInt64 { turn.wrappingAdd(1, ordering: .relaxed).newValue }
}
