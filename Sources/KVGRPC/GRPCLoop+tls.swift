internal import KVSecurity
internal import KVServer
internal import KVWire
internal import Logging

/// Where a client's bytes come in, which may be encrypted.
extension GRPCLoop {
    /// Puts what has arrived into `input`.
    /// - Returns: how many bytes that are, 0 = none now; nil = the connection has ended.
    func receive(_ client: Client) -> Int? {
        guard let tls = client.tls, !client.isDismissed else { return client.receive(into: input) }
        let isNew = !tls.session.isEstablished
        if isNew && !workspace.takeStep(at: clock.milliseconds) { return 0 }
        let capacity = min(workspace.input.count, input.count - tls.session.heldBytes)
        guard let count = client.receive(into: UnsafeMutableRawBufferPointer(rebasing: workspace.input[..<capacity]))
        else { return nil }
        if count == 0 { return 0 }
        let arrived = UnsafeRawBufferPointer(rebasing: workspace.input[..<count])
        switch tls.greeting(arrived) {
        case .secure: return decrypt(arrived, client, tls)
        case .plain(let isAccepted):
            client.tls = nil
            client.http2.needsTLS = !isAccepted
            input.copyMemory(from: arrived)
            return count
        }
    }

    private func decrypt(_ arrived: UnsafeRawBufferPointer, _ client: Client, _ tls: TLSLayer) -> Int? {
        let isNew = !tls.session.isEstablished
        defer { workspace.output.clear() }
        do throws(TLSError) {
            let count = try tls.session.decrypt(arrived, into: input, answer: workspace.output)
            if isNew && tls.session.isEstablished {
                client.http2.certificateNames = tls.session.peerNames
                handler.identified(connection: client.http2.number, names: client.http2.certificateNames)
            }
            // It is little, and nothing is unsent when something was read.
            let answer = workspace.output.bytes
            if !answer.isEmpty, client.transmit(answer) != answer.count { return nil }
            return count == 0 && tls.session.isClosed ? nil : count
        } catch {
            if workspace.isWorthWarning(error, at: clock.milliseconds) {
                let peer = BoundAddress(ofPeer: client.socket)?.description ?? "a client"
                logger.warning("no TLS with \(peer): \(error)")
            }
            client.dismiss(saying: workspace.output.bytes)
            return 0
        }
    }
}
