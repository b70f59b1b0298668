internal import KVServerProtocol
internal import KVWire

/// What must hold for a loop's connections at the end of a pass, before the closed ones are freed. A debug build checks
/// it after each pass.
struct ConnectionInvariants {
    /// How many connections that are not closed one pass checks. They take turns, so that a pass stays short however
    /// many there are.
    private static let sampleCount = 8

    private var nextIndex = 0

    mutating func check(_ sockets: borrowing ClientSockets) {
        if let violation = firstViolation(in: sockets) { preconditionFailure(violation) }
    }

    /// Describes an invariant that does not hold, or returns nil.
    mutating func firstViolation(in sockets: borrowing ClientSockets) -> String? {
        if sockets.events.count > 0 { return "an event has outlived its pass" }
        if sockets.batch.count > 0 { return "a batched request has outlived its pass" }
        if sockets.output.count > 0 { return "a response was left in the shared buffer" }
        if sockets.slots.trials.contains(where: { $0.pointee.isClosed || !$0.pointee.isOnTrial }) {
            return "a connection has kept its reserved slot after its trial"
        }
        for connection in sockets.table.closed {
            if let violation = Self.violation(ofClosed: connection, sockets) { return violation }
        }
        let count = sockets.table.all.count
        for _ in 0..<min(count, Self.sampleCount) {
            nextIndex = (nextIndex + 1) % count
            if let violation = Self.violation(at: nextIndex, sockets) { return violation }
        }
        return nil
    }

    private static func violation(ofClosed connection: Connection.Pointer, _ sockets: borrowing ClientSockets)
        -> String?
    {
        let number = connection.pointee.protocolState.number
        let bufferBytes = connection.pointee.input.capacity + connection.pointee.output.capacity
        if !connection.pointee.isClosed { return "a connection is about to be freed, but is not closed" }
        if sockets.table[number] != nil { return "a closed connection can be looked up" }
        if connection.pointee.schedule.isQueued { return "a closed connection waits for a turn" }
        if connection.pointee.chargedBytes != 0 { return "a closed connection is charged for memory" }
        if bufferBytes + connection.pointee.heldBytes > 0 { return "a closed connection holds a buffer" }
        if connection.pointee.session != nil { return "a closed connection has a session" }
        if !connection.pointee.isAnonymous { return "a closed connection is authenticated" }
        return nil
    }

    private static func violation(at index: Int, _ sockets: borrowing ClientSockets) -> String? {
        let connection = sockets.table.all[index]
        let number = connection.pointee.protocolState.number
        if connection.pointee.isClosed { return "a closed connection is still in the table" }
        if connection.pointee.index != index { return "a connection has the wrong position in the table" }
        if sockets.table[number] != connection { return "a connection cannot be looked up" }
        if connection.pointee.isOnTrial, !sockets.slots.trials.contains(connection) {
            return "a connection on trial has no reserved slot"
        }
        if connection.pointee.isParked, !connection.pointee.schedule.isQueued {
            return "a parked connection waits for no turn"
        }
        if connection.pointee.phase != .open, connection.pointee.session != nil {
            return "a connection has a session, but is not open"
        }
        return nil
    }
}
