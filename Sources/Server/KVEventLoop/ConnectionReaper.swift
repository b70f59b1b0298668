internal import KVCore
internal import KVServerProtocol
internal import KVWire
internal import Synchronization

/// Closes connections that have missed their deadline, or have not authenticated in time.
struct ConnectionReaper {
    /// An estimate of the memory that a client can tie up in OpenSSL and in the library of a port's protocol.
    private static let libraryBytes = 128 << 10

    private let configuration: ServerConfiguration
    private let gauges: ServerGauges

    init(_ configuration: ServerConfiguration, _ gauges: ServerGauges) {
        self.configuration = configuration
        self.gauges = gauges
    }

    /// Checks every connection, and schedules the next check.
    func checkDeadlines(of sockets: inout ClientSockets, _ handler: some RequestHandler) {
        sockets.forEachConnection { sockets, connection in checkDeadline(of: connection, &sockets, handler) }
    }

    /// Marks each connection whose token was revoked as unauthenticated, and restarts its authentication timeout.
    func findRevoked(in sockets: inout ClientSockets, _ handler: some RequestHandler) {
        for connection in sockets.table.all where !connection.pointee.isAnonymous {
            connection.pointee.session?.reviewAccess()
            guard connection.pointee.lacksToken(handler) else { continue }
            sockets.slots.revoke(connection, at: sockets.clock.passStart)
            sockets.scheduleDeadlineCheck(at: sockets.clock.passStart + configuration.trialMilliseconds)
        }
    }

    private func checkDeadline(
        of connection: Connection.Pointer,
        _ sockets: inout ClientSockets,
        _ handler: some RequestHandler
    ) {
        if connection.pointee.readAhead.isActive { return sockets.rearm(connection) }
        if connection.pointee.isAnonymous, AdmissionControl.staysAnonymous(connection, &sockets, handler),
            hasOverstayed(connection, &sockets)
        {
            return sockets.close(connection)
        }
        let deadline = connection.pointee.deadline
        if deadline != .zero && deadline <= sockets.clock.passStart {
            let isMidway = !connection.pointee.input.isEmpty || !connection.pointee.output.isEmpty
            if isMidway { gauges.endedForRate.add(1, ordering: .relaxed) }
            if connection.pointee.waitsForSlot { gauges.turnedAway.add(1, ordering: .relaxed) }
            return sockets.close(connection)
        }
        sockets.setDeadline(of: connection, to: deadline)
        if !connection.pointee.isWatched { sockets.checkUnread(of: connection) }
        sockets.scheduler.reviewThrottling(of: connection, now: sockets.clock.passStart)
        // The responses to other connections may have opened the window of a caller whose connection was held back.
        if connection.pointee.interest == Epoll.none, !connection.pointee.hasEnded { sockets.rearm(connection) }
        guard let session = connection.pointee.session else { return }
        if connection.pointee.nextStallCheck <= sockets.clock.passStart {
            return endStalledCalls(of: connection, session, &sockets)
        }
        sockets.scheduleDeadlineCheck(at: connection.pointee.nextStallCheck)
    }

    /// Whether an unauthenticated client has timed out. The timeout is shorter near the connection limit.
    private func hasOverstayed(_ connection: Connection.Pointer, _ sockets: inout ClientSockets) -> Bool {
        let short = configuration.trialMilliseconds
        let long = configuration.prefaceTimeoutMilliseconds
        let waited = sockets.clock.passStart.milliseconds(since: connection.pointee.admission.acceptedAt)
        if sockets.slots.isCrowded && waited >= short { return true }
        guard waited >= long else {
            sockets.scheduleDeadlineCheck(
                at: min(sockets.clock.passStart + short, connection.pointee.admission.acceptedAt + long)
            )
            return false
        }
        // On the ports of other protocols, a legitimate client may not have sent a token yet: gRPC sends it only with a
        // call, and health checks need none. Such a client may stay while the memory budget allows.
        guard connection.pointee.session?.isEstablished == true else { return true }
        connection.pointee.anonymousBytes = Self.libraryBytes
        sockets.scheduleDeadlineCheck(at: sockets.clock.passStart + short)
        return !sockets.chargeMemory(of: connection)
    }

    private func endStalledCalls(
        of connection: Connection.Pointer,
        _ session: any PortSession,
        _ sockets: inout ClientSockets
    ) {
        let now = sockets.clock.now
        let pause = session.endStalledCalls(now: now).milliseconds(since: now)
        connection.pointee.nextStallCheck = sockets.clock.passStart + pause
        sockets.scheduleDeadlineCheck(at: connection.pointee.nextStallCheck)
        sockets.finish(connection, session)
    }
}
