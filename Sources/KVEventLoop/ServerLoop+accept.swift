internal import CLinux
internal import Glibc
internal import KVCore
internal import KVWire
internal import Logging
internal import Synchronization

/// Accepts connections. When only reserved slots are left, a new connection is on trial. It stays if its first request
/// proves that it is another node, or asks for the status. A client also stays if anonymous clients hold the ordinary
/// slots. Any other client loses its slot to the next new connection, so a slot is always available.
extension ServerLoop {
    /// Takes the connections that wait.
    mutating func accept(at index: Int) {
        for _ in 0..<Acceptor.burst {
            switch acceptor?.accept(at: index) {
            case nil, .nobodyWaits: return
            case .exhausted(let failure):
                let isNews = acceptor!.pause(at: clock.passStart, on: mailbox.epoll)
                nextDeadlineCheck = min(nextDeadlineCheck, acceptor!.resumesAt ?? .max)
                if isNews {
                    let reason = String(cString: strerror(failure))
                    logger.warning("no new connections are accepted for now", metadata: ["reason": "\(reason)"])
                }
                return
            case .connection(let socket): admit(socket, of: acceptor!.listeners[index])
            }
        }
    }

    private mutating func admit(_ socket: Int32, of listener: Listener) {
        let (count, limit) = (gauges.connectionCount.load(ordering: .relaxed), maxConnections)
        if count < unreservedConnections {
            return welcome(socket, of: listener, to: acceptor!.pickLoop())
        }
        if acceptor!.isWorthWarning(at: clock.passStart) {
            let limits = "limit \(limit), of which \(limit - unreservedConnections) are reserved"
            logger.warning("clients are turned away: \(count) connections (\(limits)); raise --max-connections")
        }
        if count >= limit {
            guard let oldest = trials.first else { return refuse(socket, of: listener) }
            gauges.turnedAway.add(1, ordering: .relaxed)
            close(oldest)
        }
        welcome(socket, of: listener, to: mailbox, trial: .begun)
    }

    private mutating func welcome(
        _ socket: Int32,
        of listener: Listener,
        to loop: LoopMailbox,
        trial: Connection.Trial = .none
    ) {
        gauges.connectionCount.add(1, ordering: .relaxed)
        gauges.anonymousCount.add(1, ordering: .relaxed)
        let stallTimeout =
            trial == .none ? configuration.prefaceTimeoutMilliseconds : configuration.trialMilliseconds
        let connection = Connection.make(
            socket: socket,
            number: acceptor!.makeNumber(),
            limit: configuration.requestLimit,
            interest: Epoll.readable,
            deadline: clock.passStart + stallTimeout
        )
        connection.pointee.trial = trial
        connection.pointee.acceptedAt = clock.passStart
        connection.pointee.tls = listener.makeTLS()
        connection.pointee.port = listener.port
        loop.handOver(connection)
    }

    /// Advances the trial of a connection after it was served.
    func advanceTrial(_ connection: Connection.Pointer) {
        switch connection.pointee.trial {
        // Its request is not known yet, or it is already closing.
        case _ where connection.pointee.awaitsTurn || connection.pointee.phase != .open: break
        case .none, .proved, .served, .guest: break
        case .begun: connection.pointee.trial = .greeted
        case .greeted: connection.pointee.trial = .served
        }
    }

    /// Ends the trials of those that have asked for something.
    mutating func judgeTrials(_ handler: some RequestHandler) {
        for connection in trials where connection.pointee.trial == .served || connection.pointee.trial == .proved {
            if hasPlace(for: connection) || handler.isMember(connection: connection.pointee.protocolState.number) {
                endTrial(connection)
            } else if connection.pointee.trial == .proved {
                connection.pointee.trial = .greeted
            } else {
                rejectTrial(connection)
            }
        }
    }

    /// Ends a connection on trial for which there is no place.
    mutating func rejectTrial(_ connection: Connection.Pointer) {
        gauges.turnedAway.add(1, ordering: .relaxed)
        connection.pointee.trial = .greeted
        end(connection, excess)
    }

    /// Whether a client may stay because anonymous clients hold its slot. They may still send a token, so half of the
    /// reserve stays free.
    func hasPlace(for connection: Connection.Pointer) -> Bool {
        let count = gauges.connectionCount.load(ordering: .relaxed)
        let known = count - gauges.anonymousCount.load(ordering: .relaxed)
        return !connection.pointee.isAnonymous && known <= unreservedConnections
            && count - trials.count < (unreservedConnections + maxConnections) / 2
    }

    /// Lets the connection stay.
    mutating func endTrial(_ connection: Connection.Pointer) {
        connection.pointee.trial = .none
        // A connection that ends, or leaves its answers unread, keeps its deadline.
        if connection.pointee.phase == .open && connection.pointee.output.isEmpty {
            connection.pointee.deadline = .zero
        }
        trials.removeAll { $0 == connection }
    }

    private var excess: RPCError {
        let count = gauges.connectionCount.load(ordering: .relaxed)
        return RPCError(
            .resourceExhausted,
            "too many connections: \(count) (limit \(maxConnections))",
            reason: .overloaded,
            serverTimeMilliseconds: clock.now.milliseconds
        )
    }

    /// Refuses a client above the connection limit, and sends it the reason.
    private mutating func refuse(_ socket: Int32, of listener: Listener) {
        gauges.turnedAway.add(1, ordering: .relaxed)
        if listener.port == nil { ServerConnection.goAway(excess, to: output) }
        _ = linux_send(socket, output.base, output.count)
        output.clear()
        // A socket closed over unread bytes is reset, and the client may never see the reason.
        shutdown(socket, Int32(SHUT_WR))
        _ = recv(socket, readBuffer.baseAddress, readBuffer.count, 0)
        Glibc.close(socket)
    }
}
