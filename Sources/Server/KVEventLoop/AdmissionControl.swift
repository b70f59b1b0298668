internal import KVCore
internal import KVMetadata
internal import KVServerProtocol
internal import KVTLS
internal import KVWire
internal import Synchronization

/// Decides on whose account a connection is served, and whether a connection on trial may stay. The outcome is kept in
/// the connection's `Admission`.
enum AdmissionControl {
    // MARK: Accounts

    /// Lets another node's TLS handshake pass those of clients. The mark proves nothing: who copies it gains no more
    /// than a share of the nodes' turns for a handshake.
    @inline(never)
    static func checkNodeMark(_ connection: Connection.Pointer, _ sockets: inout ClientSockets) {
        let buffer = UnsafeMutableRawBufferPointer(rebasing: sockets.readBuffer[..<ClientSockets.anonymousBytes])
        let mayBeNode = connection.pointee.tls != nil && connection.pointee.session == nil
        let hasNodeMark = mayBeNode && sockets.nodeMark.isWaiting(in: connection.pointee.socket, buffer: buffer)
        connection.pointee.admission.noteHello(hasNodeMark: hasNodeMark)
        if hasNodeMark { sockets.scheduler.assign(connection, to: .caller(.nodes)) }
    }

    /// Updates and returns `isAnonymous`, which becomes false once the TLS handshake is done and the client has
    /// presented any required token. A closed connection stays anonymous.
    @inline(never)
    static func staysAnonymous(
        _ connection: Connection.Pointer,
        _ sockets: inout ClientSockets,
        _ handler: some RequestHandler
    ) -> Bool {
        if connection.pointee.isClosed || connection.pointee.tls?.session.isEstablished == false { return true }
        if connection.pointee.lacksToken(handler) { return true }
        sockets.slots.authenticate(connection)
        return false
    }

    /// Authenticates an anonymous connection if its client has presented what is required.
    @inline(__always)
    static func checkCredentials(
        of connection: Connection.Pointer,
        _ sockets: inout ClientSockets,
        _ handler: some RequestHandler
    ) {
        if connection.pointee.isAnonymous { _ = staysAnonymous(connection, &sockets, handler) }
    }

    /// Moves a connection to the queue of the caller that it has authenticated as. Call it at the end of its turn.
    static func updateAccount(
        of connection: Connection.Pointer,
        _ sockets: inout ClientSockets,
        _ handler: some RequestHandler
    ) {
        if connection.pointee.isAnonymous {
            if connection.pointee.isClosed || connection.pointee.admission.hasNodeMark == true { return }
            sockets.scheduler.assign(connection, to: nil)
        } else if let account = changedAccount(of: connection, handler) {
            let isOfNode = handler.isMember(connection: connection.pointee.protocolState.number)
            sockets.slots.update(connection, accountRevision: handler.accountRevision, isOfNode: isOfNode)
            sockets.scheduler.assign(connection, to: account)
        }
    }

    /// The connection's account, or nil if it has none, or if that cannot have changed since `updateAccount`.
    @inline(__always)
    private static func changedAccount(of connection: Connection.Pointer, _ handler: some RequestHandler)
        -> SchedulingAccount?
    {
        if let revision = handler.accountRevision, revision == connection.pointee.admission.accountRevision {
            return nil
        }
        return handler.account(of: connection.pointee.protocolState.number)
    }

    /// Whether the turn belongs to the caller whose token a session has presented last. A port may change its token
    /// with each request, which must then wait for that token's turn.
    static func isTurnOfCaller(
        of connection: Connection.Pointer,
        _ sockets: inout ClientSockets,
        _ handler: some RequestHandler
    ) -> Bool {
        guard case .caller(let id) = changedAccount(of: connection, handler),
            id != connection.pointee.schedule.callerID
        else { return true }
        return connection.pointee.isAnonymous && staysAnonymous(connection, &sockets, handler)
    }

    // MARK: Trials

    /// Keeps or rejects each connection in a reserved slot that has sent a request. `ConnectionSlots` has the rules.
    static func checkTrials(_ sockets: inout ClientSockets, _ handler: some RequestHandler) {
        for connection in sockets.slots.trials where connection.pointee.admission.awaitsDecision {
            let number = connection.pointee.protocolState.number
            if sockets.slots.hasSlot(for: connection) || handler.isMember(connection: number) {
                sockets.slots.endTrial(connection)
                if sockets.slots.isReserveShort { displaceClient(&sockets) }
            } else if connection.pointee.admission.trial == .proved {
                connection.pointee.admission.prolongTrial()
            } else {
                rejectTrial(connection, &sockets)
            }
        }
    }

    /// Keeps or rejects an authenticated client in a reserved slot.
    static func concludeTrial(_ connection: Connection.Pointer, _ sockets: inout ClientSockets) {
        if sockets.slots.hasSlot(for: connection) {
            sockets.slots.endTrial(connection)
        } else {
            rejectTrial(connection, &sockets)
        }
    }

    private static func rejectTrial(_ connection: Connection.Pointer, _ sockets: inout ClientSockets) {
        sockets.gauges.turnedAway.add(1, ordering: .relaxed)
        connection.pointee.admission.prolongTrial()
        sockets.end(connection, sockets.slots.refusal(now: sockets.clock.now))
    }

    /// Closes the newest connection of the caller that has the most. At the limit on open files, the connections of
    /// other nodes would otherwise use up the reserved slots.
    private static func displaceClient(_ sockets: inout ClientSockets) {
        let clients = sockets.table.all.filter { !$0.pointee.isOfNode && !$0.pointee.isOnTrial }
        let byCaller = Dictionary(grouping: clients) { $0.pointee.schedule.callerID }
        let most = byCaller.values.max { $0.count < $1.count }
        guard let newest = most?.max(by: { $0.pointee.protocolState.number < $1.pointee.protocolState.number })
        else { return }
        sockets.gauges.turnedAway.add(1, ordering: .relaxed)
        sockets.close(newest)
    }
}
