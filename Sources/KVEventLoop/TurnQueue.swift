/// The connections whose next request is not short, or is answered in part. Each gets one turn at a time. Other nodes
/// and clients alternate, so that copies and moves go on however much clients want.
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

    /// Takes the one out that has waited longest.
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
