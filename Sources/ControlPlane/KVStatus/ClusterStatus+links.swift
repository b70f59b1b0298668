import KVMetadata
import KVShardMap
import KVWire

/// Attributes failing links to as few nodes as possible. If n2 and n3 reach each other, but neither reaches n1, the
/// fault is at n1.
extension ClusterStatus {
    /// The connection from one node to another, in that direction.
    private struct Link: Hashable {
        let from: String
        let to: String

        var reversed: Link { Link(from: to, to: from) }
    }

    /// - Parameter absent: the nodes that nobody reaches. Their links are ignored, since they may simply be down.
    func linkProblems(without absent: Set<String>) -> [Problem] {
        let waiting = Set(statuses.filter(Self.waitsForRegistry).map(\.node))
        let running = map.nodeNames.filter { !absent.contains($0) && !waiting.contains($0) }
        let isRunning = Set(running).contains
        var down = Set<Link>()
        var unstable = Set<Link>()
        for node in nodes {
            for peer in node.status?.peers ?? [] where isRunning(peer.node) && isRunning(node.name) {
                let link = Link(from: node.name, to: peer.node)
                if peer.isDown {
                    down.insert(link)
                } else if peer.isUnstable {
                    unstable.insert(link)
                }
            }
        }
        unstable = unstable.filter { !down.contains($0.reversed) }

        var problems = Self.stars(of: down, among: running).map { node, others in
            Problem.linksDown(
                of: node,
                others: others,
                unreached: others.filter { down.contains(Link(from: node, to: $0)) },
                unreaching: others.filter { down.contains(Link(from: $0, to: node)) },
                isToBlame: others.count > 1 && others.count == running.count - 1
            )
        }
        problems += Self.stars(of: unstable, among: running).map { node, others in
            .linksUnstable(
                of: node,
                others: others,
                isToBlame: others.count > 1 && 3 * others.count >= 2 * (running.count - 1)
            )
        }
        for node in nodes where node.isSilent && !down.contains(where: { $0.to == node.name }) {
            if let witness = witness(of: node.name) { problems.append(.hiddenFromCaller(node.name, witness: witness)) }
        }
        return problems
    }

    /// Whether the node's start waits for a sound registry. Until then it neither sends nor answers heartbeats.
    private static func waitsForRegistry(_ status: GetStatusResponse) -> Bool {
        status.peers.allSatisfy { !$0.isReached && !$0.isDown }
            && status.problems.contains { Problem($0).kind == .registryFails }
    }

    /// A greedy vertex cover: repeatedly picks the node with the most remaining links, and lists it with the nodes at
    /// their other ends.
    private static func stars(of links: Set<Link>, among names: [String]) -> [(node: String, others: [String])] {
        var ends: [String: Set<String>] = [:]
        for link in links {
            ends[link.from, default: []].insert(link.to)
            ends[link.to, default: []].insert(link.from)
        }
        var stars: [(node: String, others: [String])] = []
        while let most = ends.values.map(\.count).max(), most > 0,
            let node = names.first(where: { ends[$0]?.count == most }), let others = ends.removeValue(forKey: node)
        {
            stars.append((node, names.filter(others.contains)))
            for other in others { ends[other]?.remove(node) }
        }
        return stars
    }
}
