internal import CLinux
internal import Glibc
internal import KVCore
internal import KVSecurity
internal import KVWire
internal import Logging

/// Where a connection's bytes come in and go out, if it is encrypted.
extension ServerLoop {
    /// As `linux_receive`, with what has arrived decrypted. A connection that has no TLS is told why, and ends.
    @inline(never)
    mutating func receiveSecurely(
        _ connection: Connection.Pointer,
        into room: UnsafeMutableRawBufferPointer,
        handler: some RequestHandler
    ) -> Int {
        let tls = connection.pointee.tls!
        let isNew = !tls.session.isEstablished
        let (socket, number) = (connection.pointee.socket, connection.pointee.protocolState.number)
        if isNew && !workspace.mayStep(number) { return Self.nothing }
        let buffer = tls.readBuffer(in: workspace, for: room.count)
        let count = linux_receive(socket, buffer.baseAddress, buffer.count)
        guard count > 0 else { return count }
        let arrived = UnsafeRawBufferPointer(rebasing: buffer[..<count])
        switch tls.greeting(arrived) {
        case .secure: break
        case .plain(isAccepted: false) where connection.pointee.session == nil: return refusePlain(connection)
        case .plain(let isAccepted):
            if !isAccepted { connection.pointee.session?.noteMissingTLS() }
            connection.pointee.tls = nil
            room.copyMemory(from: arrived)
            return count
        }
        defer { workspace.output.clear() }
        do throws(TLSError) {
            let decrypted = try tls.decrypt(arrived, isFull: count == buffer.count, into: room, workspace) {
                linux_receive(socket, $0.baseAddress, $0.count)
            }
            if isNew {
                for other in workspace.didStep(number, of: tls.session) { connectionsByNumber[other].map { close($0) } }
            }
            if isNew && tls.session.isEstablished {
                let names = tls.session.peerNames
                if !names.isEmpty { handler.identified(connection: number, names: names) }
            }
            guard sendAnswer(connection) else { return -1 }
            if decrypted > 0 { return decrypted }
            return tls.session.isClosed ? 0 : Self.nothing
        } catch {
            if isNew { workspace.endStep(of: number) }
            warn(of: error, connection)
            end(connection, saying: workspace.output.bytes)
            return Self.nothing
        }
    }

    /// As `linux_send`.
    @inline(never)
    mutating func transmitSecurely(_ bytes: UnsafeRawBufferPointer, _ connection: Connection.Pointer) -> Int {
        let tls = connection.pointee.tls!
        let socket = connection.pointee.socket
        return tls.send(bytes, by: workspace.output) {
            linux_send(socket, $0.baseAddress, $0.count)
        }
    }

    /// The result of `recv` when nothing has arrived.
    private static var nothing: Int {
        errno = EAGAIN
        return -1
    }

    /// Sends TLS handshake messages and alerts. They are small and no other output waits, so a socket that does not
    /// take them is treated as broken.
    private func sendAnswer(_ connection: Connection.Pointer) -> Bool {
        let bytes = workspace.output.bytes
        if bytes.isEmpty { return true }
        let sent = linux_send(connection.pointee.socket, bytes.baseAddress, bytes.count)
        if sent == bytes.count { return true }
        errno = EPROTO
        return false
    }

    private func warn(of error: TLSError, _ connection: Connection.Pointer) {
        guard workspace.isWorthWarning(error, at: clock.passStart) else { return }
        let peer = BoundAddress(ofPeer: connection.pointee.socket)?.description ?? "a client"
        logger.warning("no TLS with \(peer): \(error)")
    }

    private mutating func refusePlain(_ connection: Connection.Pointer) -> Int {
        warn(of: .notTLS, connection)
        let error = RPCError(
            .invalidArgument,
            "the server speaks TLS at this port: connect with the CA of its certificate (--tls-ca)",
            serverTimeMilliseconds: clock.now.milliseconds
        )
        let answer = OutputBuffer(capacity: 512)
        ServerConnection.goAway(error, to: answer)
        end(connection, saying: answer.bytes)
        return Self.nothing
    }

    /// Sends some last bytes as they are, and ends the connection.
    private mutating func end(_ connection: Connection.Pointer, saying bytes: UnsafeRawBufferPointer) {
        connection.pointee.tls = nil
        connection.pointee.input.clear()
        dropSession(of: connection)
        _ = chargeMemory(of: connection)
        output.append(bytes)
        guard sendOutput(connection) else { return }
        settle(connection)
    }
}
