/// A round-robin queue of connections with long requests, such as scans. Other nodes and clients alternate, so that
/// clients cannot starve the copying of shards.
struct TurnQueue {
    private var nodes: [Connection.Pointer] = []
    private var clients: [Connection.Pointer] = []
    private var wasNode = false
    private var count = 0

    var isEmpty: Bool { count == 0 }

    mutating func append(_ connection: Connection.Pointer) {
        if connection.pointee.isQueued { return }
        connection.pointee.isQueued = true
        count += 1
        if connection.pointee.isOfNode { nodes.append(connection) } else { clients.append(connection) }
    }

    /// Removes and returns the connection whose turn is next.
    mutating func next() -> Connection.Pointer? {
        if isEmpty { return nil }
        wasNode = clients.isEmpty || !wasNode && !nodes.isEmpty
        let connection = wasNode ? nodes.removeFirst() : clients.removeFirst()
        connection.pointee.isQueued = false
        count -= 1
        return connection
    }

    mutating func remove(_ connection: Connection.Pointer) {
        guard connection.pointee.isQueued else { return }
        connection.pointee.isQueued = false
        count -= 1
        nodes.removeAll { $0 == connection }
        clients.removeAll { $0 == connection }
    }
}
