internal import CLinux
internal import Glibc
internal import KVCore
internal import KVServerProtocol
internal import KVTLS
internal import KVWire
internal import Logging

/// Moves the bytes of an encrypted client connection between its socket and its `TLSLayer`, and ends the connection if
/// TLS fails.
enum TLSTransport {
    /// Like `recv`, but decrypts, and advances the handshake. A plaintext client is refused if the port requires TLS.
    @inline(never)
    static func receive(
        _ connection: Connection.Pointer,
        into room: UnsafeMutableRawBufferPointer,
        _ sockets: inout ClientSockets,
        _ handler: some RequestHandler
    ) -> Int {
        let tls = connection.pointee.tls!
        let isNew = !tls.session.isEstablished
        let socket = connection.pointee.socket
        let number = connection.pointee.protocolState.number
        let buffer = tls.readBuffer(in: sockets.workspace, for: room.count)
        let count = linux_receive(socket, buffer.baseAddress, buffer.count)
        guard count > 0 else { return count }
        let arrived = UnsafeRawBufferPointer(rebasing: buffer[..<count])
        switch tls.greeting(arrived) {
        // Clients dial again while they wait. A busy node that answered the hellos which they have abandoned would have
        // no time left for any other, and so would never catch up.
        case .hello where hasHungUp(socket): return 0
        case .hello, .secure: break
        case .plain(isAccepted: false) where connection.pointee.session == nil: return refusePlain(connection, &sockets)
        case .plain(let isAccepted):
            if !isAccepted { connection.pointee.session?.noteMissingTLS() }
            connection.pointee.tls = nil
            room.copyMemory(from: arrived)
            return count
        }
        defer { sockets.workspace.output.clear() }
        do throws(TLSError) {
            let decrypted = try tls.decrypt(arrived, isFull: count == buffer.count, into: room, sockets.workspace) {
                linux_receive(socket, $0.baseAddress, $0.count)
            }
            if isNew {
                for evicted in sockets.workspace.didStep(number, of: tls.session) {
                    if let other = sockets.table[evicted] { sockets.close(other) }
                }
            }
            if isNew && tls.session.isEstablished {
                tls.noteCertificate()
                let names = tls.session.peerNames
                if !names.isEmpty { handler.identified(connection: number, names: names) }
            }
            guard sendHandshake(sockets.workspace.output.bytes, connection) else { return -1 }
            // Some clients, such as Python's asyncio, send no FIN until their close_notify is answered.
            if tls.session.isClosed { connection.pointee.probe.markClosed() }
            if decrypted > 0 { return decrypted }
            return tls.session.isClosed ? 0 : wouldBlock
        } catch {
            if isNew {
                sockets.workspace.endHandshake(of: number)
                tls.noteCertificate()
            }
            warn(of: error, connection, sockets)
            end(connection, saying: sockets.workspace.output.bytes, &sockets)
            return wouldBlock
        }
    }

    /// Whether the client has closed or reset its end, and all that it has sent was read.
    private static func hasHungUp(_ socket: Int32) -> Bool {
        var next: UInt8 = 0
        let count = recv(socket, &next, 1, Int32(MSG_PEEK))
        return count == 0 || count < 0 && !ClientSockets.isTemporary(errno)
    }

    /// Like `send`, but encrypts.
    @inline(never)
    static func transmit(
        _ bytes: UnsafeRawBufferPointer,
        _ connection: Connection.Pointer,
        _ sockets: inout ClientSockets
    ) -> Int {
        let tls = connection.pointee.tls!
        let socket = connection.pointee.socket
        return tls.send(bytes, by: sockets.workspace.output) {
            linux_send(socket, $0.baseAddress, $0.count)
        }
    }

    /// Sends `close_notify`, if the connection is encrypted and has no backlog.
    static func sendEnd(_ connection: Connection.Pointer, _ sockets: inout ClientSockets) {
        guard let tls = connection.pointee.tls, connection.pointee.output.isEmpty else { return }
        tls.session.close(to: sockets.workspace.output)
        _ = sendHandshake(sockets.workspace.output.bytes, connection)
        sockets.workspace.output.clear()
    }

    /// The result of `recv` when nothing has arrived.
    private static var wouldBlock: Int {
        errno = EAGAIN
        return -1
    }

    /// Sends TLS handshake messages and alerts. They are small and no other output waits, so a socket that does not
    /// take them is treated as broken.
    private static func sendHandshake(_ bytes: UnsafeRawBufferPointer, _ connection: Connection.Pointer) -> Bool {
        if bytes.isEmpty { return true }
        let sent = linux_send(connection.pointee.socket, bytes.baseAddress, bytes.count)
        if sent == bytes.count { return true }
        errno = EPROTO
        return false
    }

    private static func warn(of error: TLSError, _ connection: Connection.Pointer, _ sockets: borrowing ClientSockets) {
        guard sockets.workspace.isWorthWarning(error, at: sockets.clock.passStart) else { return }
        let peer = BoundAddress(ofPeer: connection.pointee.socket)?.description ?? "a client"
        sockets.logger.warning("TLS with \(peer) failed: \(error)")
    }

    private static func refusePlain(_ connection: Connection.Pointer, _ sockets: inout ClientSockets) -> Int {
        warn(of: .notTLS, connection, sockets)
        let error = RPCError(
            .invalidArgument,
            "the server requires TLS on this port: connect with the CA of its certificate (--tls-ca)",
            serverTimeMilliseconds: sockets.clock.now.milliseconds
        )
        let answer = OutputBuffer(capacity: 512)
        ServerConnection.goAway(error, to: answer)
        end(connection, saying: answer.bytes, &sockets)
        return wouldBlock
    }

    /// Sends `bytes` without encrypting them, and closes the connection gracefully.
    private static func end(
        _ connection: Connection.Pointer,
        saying bytes: UnsafeRawBufferPointer,
        _ sockets: inout ClientSockets
    ) {
        connection.pointee.tls = nil
        connection.pointee.input.clear()
        connection.pointee.dropSession()
        _ = sockets.chargeMemory(of: connection)
        sockets.output.append(bytes)
        sockets.sendOutput(connection)
        sockets.rearm(connection)
    }
}
