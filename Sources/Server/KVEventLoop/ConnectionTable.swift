internal import KVServerProtocol
internal import KVWire

/// The client connections of one event loop, with insertion, removal and lookup by number in constant time.
struct ConnectionTable {
    /// In no particular order: removing a connection moves the last one into its position.
    private(set) var all: [Connection.Pointer] = []
    private var byNumber: [UInt64: Connection.Pointer] = [:]
    /// The connections that were closed in this pass. They are not in `all`, and cannot be looked up.
    private(set) var closed: [Connection.Pointer] = []

    subscript(number: UInt64) -> Connection.Pointer? { byNumber[number] }

    var hasClosed: Bool { !closed.isEmpty }

    mutating func insert(_ connection: Connection.Pointer) {
        connection.pointee.index = all.count
        all.append(connection)
        byNumber[connection.pointee.protocolState.number] = connection
    }

    /// Moves a connection to `closed`.
    mutating func remove(_ connection: Connection.Pointer) {
        let last = all.removeLast()
        if last != connection {
            all[connection.pointee.index] = last
            last.pointee.index = connection.pointee.index
        }
        byNumber[connection.pointee.protocolState.number] = nil
        closed.append(connection)
    }

    mutating func freeClosed() {
        for connection in closed { Connection.destroy(connection) }
        closed.removeAll(keepingCapacity: true)
    }
}
