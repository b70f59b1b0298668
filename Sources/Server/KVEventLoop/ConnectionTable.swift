internal import KVServerProtocol
internal import KVWire

/// The client connections of one event loop, with insertion, removal and lookup by number in constant time.
struct ConnectionTable {
    /// In no particular order: removing a connection moves the last one into its position.
    private(set) var all: [Connection.Pointer] = []
    private var byNumber: [UInt64: Connection.Pointer] = [:]
    /// The numbers of closed connections that the request handler has not been told about yet.
    private var unreported: [UInt64] = []

    subscript(number: UInt64) -> Connection.Pointer? { byNumber[number] }

    var hasUnreported: Bool { !unreported.isEmpty }

    mutating func insert(_ connection: Connection.Pointer) {
        connection.pointee.index = all.count
        all.append(connection)
        byNumber[connection.pointee.protocolState.number] = connection
    }

    mutating func remove(_ connection: Connection.Pointer) {
        let last = all.removeLast()
        if last != connection {
            all[connection.pointee.index] = last
            last.pointee.index = connection.pointee.index
        }
        byNumber[connection.pointee.protocolState.number] = nil
        unreported.append(connection.pointee.protocolState.number)
    }

    mutating func reportClosed(to handler: some RequestHandler) {
        for number in unreported { handler.ended(connection: number) }
        unreported.removeAll(keepingCapacity: true)
    }
}
