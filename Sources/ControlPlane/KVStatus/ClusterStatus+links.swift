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

        var ends: [String] { [from, to] }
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

        // Only a current stall explains a link that is down. A link stays unstable for some time after its cause.
        let stalled = nodeNames(reporting: [.stall], withinMilliseconds: 3000)
        let busy = nodeNames(reporting: [.stall, .overload], withinMilliseconds: StallReporter.windowMilliseconds)
        var problems = running.filter(busy.contains).compactMap { node -> Problem? in
            let links = stalled.contains(node) ? unstable.union(down) : unstable
            let ends = Set(links.filter { $0.ends.contains(node) }.flatMap(\.ends))
            return ends.isEmpty ? nil : .nodeBusy(node, peers: running.filter { $0 != node && ends.contains($0) })
        }
        down = down.filter { stalled.isDisjoint(with: $0.ends) }
        unstable = unstable.filter { busy.isDisjoint(with: $0.ends) }

        problems += Self.stars(of: down, among: running).map { node, others in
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

    /// The nodes that report an event of these kinds which is ongoing or has ended recently.
    private func nodeNames(reporting kinds: [NodeEvent.Kind], withinMilliseconds limit: UInt64) -> Set<String> {
        let recent = statuses.flatMap(\.events).filter { event in
            kinds.contains { $0.rawValue == event.kind }
                && event.ageMilliseconds - min(event.ageMilliseconds, event.durationMilliseconds) <= limit
        }
        return Set(recent.map(\.node))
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
