package import KVSecurity
import KVEventLoop

/// What a server does about security, once its files are read.
package struct ServerSecurity: Sendable {
    /// The listener without TLS.
    package enum PlainListener: Hashable, Sendable {
        case none
        case at(ListenAddress)
    }

    /// How a cluster goes over to TLS while it runs, one server after the other.
    package enum TLSMode: String, CaseIterable, Sendable {
        case allow, prefer, require
    }

    /// The listener without TLS; nil = at the node's address.
    var plain: PlainListener?
    /// Nil = the server speaks no TLS.
    var credentials: TLSCredentials?
    /// The certificates that this server presents to other servers and expects from them.
    var peerCredentials: TLSCredentials?
    /// Nil = at the node's address.
    var tlsListen: ListenAddress?
    /// Nil = every client that reaches the server may do everything.
    var rules: FollowedRules?
    /// Callers prove who they are, one way or the other.
    var knowsCallers = false
    /// It was told the CA of the other servers; otherwise it trusts the system's.
    var hasAuthority = false
    var isInsecure = false
    var mode = TLSMode.require

    /// - Parameter files: nil = the server speaks no TLS.
    package init(
        node: String,
        plain: PlainListener?,
        tlsListen: ListenAddress?,
        files: TLSFiles?,
        mode: TLSMode,
        tokensPath: String?,
        isInsecure: Bool
    ) throws(StartFailure) {
        self.plain = plain
        self.tlsListen = tlsListen
        self.isInsecure = isInsecure
        self.mode = mode
        if let tokensPath { rules = try FollowedRules(path: tokensPath) }
        hasAuthority = files?.authorities != nil
        knowsCallers = tokensPath != nil || hasAuthority
        guard let files else { return }
        do throws(TLSError) {
            credentials = try TLSCredentials(files, role: .server(needsCertificate: tokensPath == nil), node: node)
            peerCredentials = try TLSCredentials(files, role: .client, node: node)
        } catch { throw StartFailure(error.description) }
    }

    /// Where a node listens whose address in the shard map is `address`.
    func listeners(at address: ListenAddress) -> [ListenerConfiguration] {
        var listeners: [ListenerConfiguration] = []
        if let plain = plainAddress(at: address) {
            listeners.append(
                ListenerConfiguration(host: plain.host, port: plain.port, isForThisMachine: !isInsecure)
            )
        }
        if credentials != nil { listeners.append(bestListener(at: tlsListen ?? address)) }
        return listeners
    }

    /// With TLS, if the server speaks it.
    func bestListener(at address: ListenAddress) -> ListenerConfiguration {
        var listener = ListenerConfiguration(host: address.host, port: address.port, credentials: credentials)
        listener.acceptsPlain = mode != .require
        listener.isForThisMachine = !isInsecure && !(credentials != nil && knowsCallers && mode == .require)
        return listener
    }

    private func plainAddress(at address: ListenAddress) -> ListenAddress? {
        switch plain {
        case .none?: nil
        case .at(let other)?: other
        case nil: credentials != nil && tlsListen == nil ? nil : address
        }
    }

    /// The listener that an option puts in the place of the node's address; nil = there is none.
    var listenerOfAddress: ListenAddress? {
        if credentials != nil, tlsListen == nil || plain == PlainListener.none { return tlsListen }
        if case .at(let address)? = plain { return address }
        return nil
    }

    /// The nodes' addresses in the shard map speak TLS, and so does this server to the others.
    var isMapSecure: Bool {
        mode != .allow && credentials != nil
            && (tlsListen == nil || plain == PlainListener.none)
    }

    /// What to do where a server refuses to listen beyond its machine.
    var advice: String {
        let missing =
            if credentials == nil || !knowsCallers {
                "give --tls-certificate, --tls-key, --tls-ca and --tokens (docs/security.md)"
            } else if mode != .require {
                "--tls-mode \(mode) admits connections without TLS: leave it out"
            } else {
                "this port has no TLS: keep it on 127.0.0.1, or give --listen none"
            }
        return "\(missing), or give --insecure if you trust the network"
    }
}
