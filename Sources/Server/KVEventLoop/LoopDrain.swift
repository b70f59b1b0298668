internal import KVCore
internal import KVServerProtocol
internal import KVWire

/// An event loop's part in a graceful shutdown: it sends GOAWAY to each client, and keeps answering earlier requests.
struct LoopDrain {
    /// Session timers run at this interval during the shutdown, because a session may be waiting for the connections
    /// of other loops before it can redirect its client.
    private static let timerMilliseconds: UInt64 = 2

    private(set) var isActive = false
    /// Whether some connections have not been sent GOAWAY yet.
    private var owesGoAway = false

    mutating func begin(_ sockets: inout ClientSockets) {
        sockets.deadlineCheckMilliseconds = Self.timerMilliseconds
        isActive = true
        owesGoAway = true
    }

    /// Schedules GOAWAY for a connection that arrives during the shutdown. `advance` sends it.
    mutating func noteNewConnection() { owesGoAway = isActive }

    /// Sends the pending GOAWAY frames, at the end of each loop iteration. Returns whether any client is still waiting
    /// for a response.
    /// - Parameter endsInput: whether the server is about to exit, so that sessions must accept no more requests.
    mutating func advance(_ sockets: inout ClientSockets, endsInput: Bool) -> Bool {
        if exchange(&owesGoAway, with: false) {
            sockets.forEachConnection { sockets, connection in
                if !connection.pointee.knowsDraining { Self.sendGoAway(connection, &sockets) }
            }
        }
        if endsInput {
            for connection in sockets.table.all { _ = connection.pointee.session?.finishAfterEndOfInput() }
        }
        return sockets.table.all.contains { connection in
            guard connection.pointee.phase == .open else { return false }
            return connection.pointee.protocolState.owedCount > 0 || connection.pointee.session?.hasOpenCalls == true
        }
    }

    private static func sendGoAway(_ connection: Connection.Pointer, _ sockets: inout ClientSockets) {
        connection.pointee.knowsDraining = true
        guard connection.pointee.phase == .open else { return }
        if let session = connection.pointee.session {
            session.beginDraining()
            return sockets.finish(connection, session)
        }
        let error = RPCError(
            .unavailable,
            "the server is shutting down",
            reason: .draining,
            serverTimeMilliseconds: sockets.clock.now.milliseconds
        )
        ServerConnection.goAway(error, to: sockets.output)
        sockets.sendOutput(connection)
        sockets.rearm(connection)
    }
}
