internal import KVCore
internal import KVSecurity
internal import KVWire
internal import Synchronization

/// A connection is anonymous until its handshake is complete and it has shown a token, where the server wants one.
/// Everybody who reaches the port can open one. So an anonymous client gets short turns and little memory, and ends
/// first.
extension ServerLoop {
    /// What an anonymous client gets in a turn: one small read, and about one batch of requests.
    static let (anonymousBytes, anonymousRequests) = (4096, 8)
    /// What a client can make the libraries for TLS and for a port's protocol keep, by estimate.
    private static let libraryBytes = 128 << 10

    /// Asks again whether a connection still is anonymous.
    @inline(never)
    func staysAnonymous(_ connection: Connection.Pointer, _ handler: some RequestHandler) -> Bool {
        if connection.pointee.tls?.session.isEstablished == false { return true }
        if lacksToken(connection, handler) { return true }
        connection.pointee.isAnonymous = false
        if connection.pointee.trial == .greeted { connection.pointee.trial = .proved }
        gauges.anonymousCount.subtract(1, ordering: .relaxed)
        return false
    }

    private func lacksToken(_ connection: Connection.Pointer, _ handler: some RequestHandler) -> Bool {
        connection.pointee.session?.isAnonymous
            ?? handler.isAnonymous(connection: connection.pointee.protocolState.number)
    }

    func anonymousReadBuffer(of connection: Connection.Pointer) -> UnsafeMutableRawBufferPointer {
        let limit = Self.anonymousBytes + (connection.pointee.tls?.session.heldBytes ?? 0)
        return UnsafeMutableRawBufferPointer(rebasing: readBuffer[..<limit])
    }

    /// A connection whose token was revoked is anonymous again, as if it were new.
    mutating func findRevoked(_ handler: some RequestHandler) {
        for connection in connections where !connection.pointee.isAnonymous {
            connection.pointee.session?.reviewAccess()
            guard lacksToken(connection, handler) else { continue }
            connection.pointee.isAnonymous = true
            connection.pointee.acceptedAt = clock.passStart
            gauges.anonymousCount.add(1, ordering: .relaxed)
            planDeadlineCheck(at: clock.passStart + configuration.trialMilliseconds)
        }
    }

    /// As `read`, but outside the cross-connection batch, so that an anonymous client can be closed at any time.
    @inline(never)
    mutating func readAnonymous(_ connection: Connection.Pointer, handler: some RequestHandler) {
        let room = anonymousReadBuffer(of: connection)
        guard let arrived = receive(connection, into: room, handler: handler) else { return }
        connection.pointee.input.append(UnsafeRawBufferPointer(rebasing: room[..<arrived]))
        handleWaiting(connection, handler: handler)
    }

    /// Whether an anonymous client has timed out. The timeout is shorter while other clients are refused.
    mutating func hasOverstayed(_ connection: Connection.Pointer) -> Bool {
        let isCrowded = gauges.connectionCount.load(ordering: .relaxed) >= unreservedConnections
        let (short, long) = (configuration.trialMilliseconds, configuration.prefaceTimeoutMilliseconds)
        let waited = clock.passStart.milliseconds(since: connection.pointee.acceptedAt)
        if isCrowded && waited >= short { return true }
        guard waited >= long else {
            planDeadlineCheck(at: min(clock.passStart + short, connection.pointee.acceptedAt + long))
            return false
        }
        // A health check needs no token, and a session's client shows its token only with a call. So it may stay
        // while there is memory for it.
        guard connection.pointee.session?.isEstablished == true else { return true }
        connection.pointee.anonymousBytes = Self.libraryBytes
        planDeadlineCheck(at: clock.passStart + short)
        return !chargeMemory(of: connection)
    }
}
