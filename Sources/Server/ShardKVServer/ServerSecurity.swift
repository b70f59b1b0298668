import KVEventLoop
import KVMetadata
package import KVShardMap
package import KVTLS

/// A server's TLS credentials and ACLs, and the listeners that follow from them.
package struct ServerSecurity: Sendable {
    /// The listener without TLS.
    package enum PlainListener: Hashable, Sendable {
        case none
        case at(NodeAddress)
    }

    /// The stages of a rolling migration to TLS.
    package enum TLSMode: String, CaseIterable, Sendable {
        case allow, prefer, require
    }

    /// The plaintext listener. If nil, it is at the node's address, unless the TLS listener is there.
    var plain: PlainListener?
    /// The certificates of the TLS listeners, or nil if the server speaks no TLS.
    var credentials: TLSCredentials?
    /// The certificates that this server presents to other servers and expects from them.
    var peerCredentials: TLSCredentials?
    /// The address of the TLS listener. It defaults to the node's address.
    var tlsListen: NodeAddress?
    /// The ACLs. If nil, every client that reaches the server has all permissions.
    var rules: FollowedRules?
    /// Whether clients must authenticate, by a token or by a certificate.
    var knowsCallers = false
    /// Whether a CA was configured. Otherwise the system's CAs are trusted.
    var hasAuthority = false
    /// The `AuthorityFingerprint` at the start. Connections that are open outlast a later change of the file.
    var authorityFingerprint = ""
    var isInsecure = false
    var mode = TLSMode.require

    /// Loads the certificates and the tokens file.
    /// - Parameter files: the TLS files, or nil if the server does not use TLS.
    package init(
        node: String,
        plain: PlainListener?,
        tlsListen: NodeAddress?,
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
        guard let path = files.authorities else { return }
        do throws(ShardMapError) {
            let pem = String(decoding: try FileSnapshot(path: path).content, as: UTF8.self)
            authorityFingerprint = AuthorityFingerprint.of(pem)
        } catch { throw StartFailure(error.summary) }
    }

    /// Returns the listeners of a node whose address in the shard map is `address`.
    func listeners(at address: NodeAddress) -> [ListenerConfiguration] {
        var listeners: [ListenerConfiguration] = []
        if let plain = plainAddress(at: address) {
            listeners.append(
                ListenerConfiguration(host: plain.host, port: UInt16(plain.port), isForThisMachine: !isInsecure)
            )
        }
        if credentials != nil { listeners.append(bestListener(at: tlsListen ?? address)) }
        return listeners
    }

    /// Refuses options that put the listeners with and without TLS at one address.
    func requireSeparateListeners(at address: NodeAddress) throws(StartFailure) {
        guard credentials != nil, let plain = plainAddress(at: address), plain.port != 0, plain == tlsListen ?? address
        else { return }
        let advice = tlsListen == nil ? "omit --listen, which is for plaintext" : "use --listen none, or another port"
        throw StartFailure("\(plain) cannot have one listener with TLS and one without: \(advice)")
    }

    /// Returns a listener that uses TLS if the server has a certificate.
    func bestListener(at address: NodeAddress) -> ListenerConfiguration {
        var listener = ListenerConfiguration(host: address.host, port: UInt16(address.port), credentials: credentials)
        listener.acceptsPlain = mode != .require
        listener.isForThisMachine = !isInsecure && !(credentials != nil && knowsCallers && mode == .require)
        return listener
    }

    private func plainAddress(at address: NodeAddress) -> NodeAddress? {
        switch plain {
        case .none?: nil
        case .at(let other)?: other
        case nil: credentials != nil && tlsListen == nil ? nil : address
        }
    }

    /// The address that `--listen` or `--tls-listen` sets for the listener that other nodes connect to, if any.
    var listenerOfAddress: NodeAddress? {
        if credentials != nil, tlsListen == nil || plain == PlainListener.none { return tlsListen }
        if case .at(let address)? = plain { return address }
        return nil
    }

    /// Whether this server uses TLS when it connects to the addresses in the shard map.
    var isMapSecure: Bool {
        mode != .allow && credentials != nil
            && (tlsListen == nil || plain == PlainListener.none)
    }

    /// The remedy to print when the server refuses to listen on a public address without security.
    var advice: String {
        let missing =
            if credentials == nil || !knowsCallers {
                "give --tls-certificate, --tls-key, --tls-ca and --tokens (docs/guides/security.md)"
            } else if mode != .require {
                "--tls-mode \(mode) accepts connections without TLS: omit this option"
            } else {
                "this port has no TLS: keep it on 127.0.0.1, or give --listen none"
            }
        return "\(missing), or give --insecure if you trust the network"
    }
}
