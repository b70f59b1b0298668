internal import KVSecurity
internal import KVServer
internal import KVWire
internal import Logging

/// Where a client's bytes come in, which may be encrypted.
extension GRPCLoop {
    /// What a turn reads of a client that was allowed no call yet: a few dozen calls at most.
    private static let anonymousBytes = 2048

    /// Puts what has arrived into `input`.
    /// - Returns: how many bytes that are, 0 = none now; nil = the connection has ended.
    func receive(_ client: Client) -> Int? {
        let limit = client.http2.isTrusted ? input.count : Self.anonymousBytes + (client.tls?.session.heldBytes ?? 0)
        let room = UnsafeMutableRawBufferPointer(rebasing: input[..<limit])
        guard let tls = client.tls, !client.isDismissed else { return client.receive(into: room) }
        if client.isShakingHands && !workspace.mayStep(client.http2.number) { return 0 }
        let buffer = tls.readBuffer(in: workspace, for: room.count)
        guard let count = client.receive(into: buffer) else { return nil }
        if count == 0 { return 0 }
        let arrived = UnsafeRawBufferPointer(rebasing: buffer[..<count])
        switch tls.greeting(arrived) {
        case .secure: return decrypt(arrived, isFull: count == buffer.count, into: room, client, tls)
        case .plain(let isAccepted):
            client.tls = nil
            client.http2.needsTLS = !isAccepted
            room.copyMemory(from: arrived)
            return count
        }
    }

    private func decrypt(
        _ arrived: UnsafeRawBufferPointer,
        isFull: Bool,
        into room: UnsafeMutableRawBufferPointer,
        _ client: Client,
        _ tls: TLSLayer
    ) -> Int? {
        let isNew = !tls.session.isEstablished
        defer { workspace.output.clear() }
        do throws(TLSError) {
            let count = try tls.decrypt(arrived, isFull: isFull, into: room, workspace) {
                client.receive(into: $0) ?? 0
            }
            if isNew {
                for other in workspace.didStep(client.http2.number, of: tls.session) { clients[other].map(close) }
            }
            if isNew && tls.session.isEstablished {
                client.http2.certificateNames = tls.session.peerNames
                handler.identified(connection: client.http2.number, names: client.http2.certificateNames)
            }
            // It is little, and nothing is unsent when something was read.
            let answer = workspace.output.bytes
            if !answer.isEmpty, client.transmit(answer) != answer.count { return nil }
            return count == 0 && tls.session.isClosed ? nil : count
        } catch {
            if isNew { workspace.endStep(of: client.http2.number) }
            if workspace.isWorthWarning(error, at: clock.milliseconds) {
                let peer = BoundAddress(ofPeer: client.socket)?.description ?? "a client"
                logger.warning("no TLS with \(peer): \(error)")
            }
            client.dismiss(saying: workspace.output.bytes)
            client.tls = nil
            return 0
        }
    }
}
