/// The states of the links between a cluster's nodes, as one node knows them. A link has the worse state of its two
/// directions. A link that is not known to be down or late counts as good.
///
/// A link is down if requests over it go unanswered, and late if one has recently failed or been held up.
struct LinkMatrix: Sendable, Equatable {
    /// The two ends of a link, in either order.
    struct Link: Sendable, Hashable {
        let first: String
        let second: String

        init(_ one: String, _ other: String) {
            first = min(one, other)
            second = max(one, other)
        }
    }

    /// The subset of a shard's members (its in-sync replicas) that one member proposes to keep.
    struct Choice: Equatable {
        /// The members that stay.
        var kept: Set<String>
        /// The number of lease periods to wait so that a better group can act first, or 0 if there is no better group.
        var waitLeases: Int
        /// The members by which this group differs from its rivals.
        var contested: Set<String> = []

        /// Whether an equally good group shares a member with this one. Only that member's links can decide between
        /// the two, and a fault may not have shown on them yet.
        var hasRival: Bool { !contested.isEmpty }
    }

    /// The sort key of a group: the members that it omits, its down links and its late links. Smaller is better.
    private typealias Rank = (missing: Int, down: Int, late: Int)

    private(set) var down: Set<Link> = []
    private(set) var late: Set<Link> = []
    /// The nodes that have exited, have never been heard from, or are outside the cluster, so that only some nodes call
    /// them. Unless they are members of the shard, their links are ignored in ranking groups, because they reveal
    /// nothing about the nodes at the other ends.
    var absent: Set<String> = []

    /// Adds one node's report of which of its outgoing links are down or late.
    mutating func add(rowOf node: String, down unreached: some Sequence<String>, late delayed: some Sequence<String>) {
        for other in unreached where other != node { down.insert(Link(node, other)) }
        for other in delayed where other != node { late.insert(Link(node, other)) }
        if !late.isEmpty { late.subtract(down) }
    }

    /// Whether the node has no down link to any of the others.
    func connects(_ node: String, to others: some Sequence<String>) -> Bool {
        down.isEmpty || !others.contains { down.contains(Link(node, $0)) }
    }

    /// Chooses the members that stay in a shard during a partition (rule R8 of docs/internals/replication.md).
    ///
    /// A group is a set of members with no down link between them. Larger groups rank first, then those whose nodes
    /// have fewer down links in the whole cluster, then fewer late links. All nodes break ties in the same way.
    /// - Returns: the best group that contains `node`, which must be one of `members`.
    func choose(for node: String, among members: [String]) -> Choice {
        let ranked = groups(among: members.sorted()).map { (group: $0, rank: rank($0, among: members)) }
        guard let best = ranked.min(by: { $0.rank < $1.rank }),
            let own = ranked.filter({ $0.group.contains(node) }).min(by: { $0.rank < $1.rank })
        else { preconditionFailure("each member is in some group") }
        let kept = Set(own.group)
        let equals: [[String]] = ranked.filter { $0.rank == own.rank && !kept.isDisjoint(with: $0.group) }.map(\.group)
        return Choice(
            kept: kept,
            waitLeases: own.rank == best.rank ? 0 : 1 + own.rank.missing,
            contested: Set(equals.flatMap { kept.symmetricDifference($0) })
        )
    }

    /// Returns all maximal groups, and perhaps some smaller ones. It picks a node with a down link, and recurses once
    /// with that node and once without it.
    private func groups(among nodes: [String]) -> [[String]] {
        guard let node = nodes.first(where: { !connects($0, to: nodes) }) else { return [nodes] }
        return groups(among: nodes.filter { connects(node, to: [$0]) }) + groups(among: nodes.filter { $0 != node })
    }

    private func rank(_ group: [String], among members: [String]) -> Rank {
        let ignored = absent.subtracting(members)
        func ends(of links: Set<Link>) -> Int {
            links.filter { !ignored.contains($0.first) && !ignored.contains($0.second) }
                .reduce(0) { sum, link in sum + group.count { $0 == link.first || $0 == link.second } }
        }
        return (members.count - group.count, ends(of: down), ends(of: late))
    }
}
