internal import CLinux
internal import Glibc
internal import KVMetadata
import KVServerProtocol
internal import KVTLS
internal import KVWire

/// Resolves the host, connects, and performs the handshake with the node.
extension DialedConnection {
    /// Begins to connect.
    /// - Returns: false if the host's addresses are not known yet; call again.
    func connect() -> Bool {
        guard case .resolving = phase else { return true }
        guard let addresses = lookup.addresses else { return false }
        phase = .connecting
        untried = addresses
        if addresses.isEmpty { end(unreachable("the host name is not known")) } else { tryNextAddress() }
        return true
    }

    private func tryNextAddress() {
        let failure = untried.removeFirst().withUnsafeBytes { bytes in
            let target = bytes.baseAddress!.assumingMemoryBound(to: sockaddr.self)
            let type = Int32(SOCK_STREAM.rawValue) | Int32(SOCK_NONBLOCK.rawValue) | Int32(SOCK_CLOEXEC.rawValue)
            socket = Glibc.socket(Int32(target.pointee.sa_family), type, 0)
            if socket < 0 { return errno }
            Listener.setConnectionOptions(socket)
            return Glibc.connect(socket, target, socklen_t(bytes.count)) == 0 ? EINPROGRESS : errno
        }
        guard failure == EINPROGRESS else { return connectFailed(failure) }
        loop.mailbox.epoll.add(socket, events: interest, token: token)
    }

    private func connectFailed(_ failure: Int32) {
        closeSocket()
        isRefused = isRefused && failure == ECONNREFUSED
        guard untried.isEmpty else { return tryNextAddress() }
        end(unreachable(String(cString: strerror(failure)), reason: isRefused ? .refused : .none))
    }

    func finishConnecting() {
        var failure: Int32 = 0
        var length = socklen_t(MemoryLayout<Int32>.size)
        getsockopt(socket, SOL_SOCKET, SO_ERROR, &failure, &length)
        guard failure == 0 else { return connectFailed(failure) }
        // If nothing listens at a local port, TCP can connect a socket to itself. Treat that as a refusal.
        guard let peer = BoundAddress(ofPeer: socket) else { return }
        guard peer != BoundAddress(of: socket) else { return connectFailed(ECONNREFUSED) }
        phase = .greeting
        silentSince = Dialer.now
        wait(for: Epoll.readable)
        guard let credentials = loop.shared.options.credentials else { return sendPreface() }
        let tls = TLSLayer(credentials.context, expectedName: node)
        self.tls = tls
        _ = exchangeTLS { () throws(TLSError) in
            try tls.session.start(mark: loop.shared.options.mark, answer: loop.workspace.output)
        }
    }

    func sendPreface() {
        Preface.bytes.withUnsafeBytes { output.append($0) }
        write()
    }

    func greet(_ hello: Hello) throws(RPCError) {
        maxPayloadBytes = hello.maxPayloadBytes
        guard var introduction = try loop.shared.options.welcome(node, hello) else { return open() }
        introduction.request.account = account
        phase = .introducing(fault: introduction.fault)
        // The request has no timeout, so that a busy node does not shed it.
        _ = appendFrame(.introduce, id: 0, timeoutMilliseconds: 0) { introduction.request.append(to: output) }
        write()
    }

    func open() {
        phase = .open
        loop.noteAttempt(of: self, failure: nil)
        for request in exchange(&waiting, with: []) { send(request) }
    }
}
