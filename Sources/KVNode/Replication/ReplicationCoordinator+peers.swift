import KVCore
import KVSharding

/// Decides which nodes get heartbeats. The registry keeps every node that ever was, and their addresses may belong to
/// other programs by now.
extension ReplicationCoordinator {
    /// A node is called while the map or a view names it, or while it calls. Before the first map, all are called.
    mutating func chooseCalledPeers() {
        for index in peers.indices {
            let peer = peers[index]
            let isCalling = peer.askedAt > .zero && now < peer.askedAt + 5 * times.lease
            let isCalled = map.map { $0.nodes[peer.name] != nil } ?? true || isCalling || isInView(peer.name)
            guard isCalled != peer.isCalled else { continue }
            peers[index].isCalled = isCalled
            // Its silence until now says nothing.
            if isCalled { peers[index].knownSince = now }
        }
    }

    private mutating func isInView(_ name: String) -> Bool {
        if viewNodes.change != changeCount {
            let views = replicas.compactMap(\.view)
            viewNodes = (
                changeCount, Set(views.flatMap { $0.replicas + $0.recovering + $0.former.map(\.replica) }.map(\.node))
            )
        }
        return viewNodes.names.contains(name)
    }
}
