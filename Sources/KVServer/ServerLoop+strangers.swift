internal import KVSecurity
internal import KVWire
internal import Synchronization

/// A connection is a stranger until its handshake is complete and it has shown a token, where the server wants one.
/// Everybody who reaches the port can be one. So a stranger gets short turns and little memory, and ends first.
extension ServerLoop {
    /// What a stranger gets in a turn: one small read, and about one batch of requests.
    static let (strangerBytes, strangerRequests) = (4096, 8)

    /// Asks again whether a stranger still is one.
    @inline(never)
    func staysStranger(_ connection: Connection.Pointer, _ handler: some RequestHandler) -> Bool {
        if connection.pointee.tls?.session.isEstablished == false { return true }
        if handler.isStranger(connection: connection.pointee.protocolState.number) { return true }
        connection.pointee.isStranger = false
        if connection.pointee.trial == .greeted { connection.pointee.trial = .proved }
        gauges.strangerCount.subtract(1, ordering: .relaxed)
        return false
    }

    /// A connection whose token was revoked is a stranger again, as if it were new.
    mutating func findRevoked(_ handler: some RequestHandler) {
        for connection in connections where !connection.pointee.isStranger {
            guard handler.isStranger(connection: connection.pointee.protocolState.number) else { continue }
            connection.pointee.isStranger = true
            connection.pointee.acceptedAt = clock.monotonic
            gauges.strangerCount.add(1, ordering: .relaxed)
            planDeadlineCheck(at: clock.monotonic + configuration.trialMilliseconds)
        }
    }

    /// As `read`, but outside the cross-connection batch, so that a stranger can be closed at any time.
    @inline(never)
    mutating func readStranger(_ connection: Connection.Pointer, handler: some RequestHandler) {
        let limit = Self.strangerBytes + (connection.pointee.tls?.session.heldBytes ?? 0)
        let room = UnsafeMutableRawBufferPointer(rebasing: readBuffer[..<limit])
        guard let arrived = receive(connection, into: room, handler: handler) else { return }
        connection.pointee.input.append(UnsafeRawBufferPointer(rebasing: room[..<arrived]))
        handleWaiting(connection, handler: handler)
    }

    /// Whether a stranger's time is over. It has less of it while others are turned away.
    mutating func hasOverstayed(_ connection: Connection.Pointer) -> Bool {
        let isCrowded = gauges.connectionCount.load(ordering: .relaxed) >= unreservedConnections
        let (short, long) = (configuration.trialMilliseconds, configuration.prefaceTimeoutMilliseconds)
        let waited = clock.monotonic - min(clock.monotonic, connection.pointee.acceptedAt)
        if waited >= long || isCrowded && waited >= short { return true }
        planDeadlineCheck(at: min(clock.monotonic + short, connection.pointee.acceptedAt + long))
        return false
    }
}
