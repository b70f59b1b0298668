package import KVSecurity
package import KVConnections
internal import Logging

extension ShardKVClient {
    /// How a client and its servers prove to each other who they are. Files are PEM files, given by their paths.
    public struct TLS: Sendable, Hashable {
        /// The authorities whose certificates servers may have; nil = the system's.
        public var authorities: String?
        /// The client's certificate, for servers that want one.
        public var certificate: String?
        /// The certificate's private key; nil = in the same file.
        public var key: String?
        /// The name that is in every server's certificate; nil = each has the host name or IP address by which it is
        /// reached. With `authorities`, a server at an address of the URL may have its node's name instead.
        public var serverName: String?

        /// TLS with these files; without any, servers need certificates of an authority that the system knows.
        public init(
            authorities: String? = nil,
            certificate: String? = nil,
            key: String? = nil,
            serverName: String? = nil
        ) {
            self.authorities = authorities
            self.certificate = certificate
            self.key = key
            self.serverName = serverName
        }

        /// - Throws: INVALID_ARGUMENT if a file cannot be used.
        package func options() throws(ShardKVError) -> TLSOptions {
            let files = TLSFiles(certificate: certificate, key: key, authorities: authorities)
            do throws(TLSError) {
                let credentials = try TLSCredentials(files, role: .client)
                // Anybody can get a certificate from the system's CAs, and call a node by its name.
                let usual: TLSOptions.ServerName = authorities == nil ? .address : .addressOrAnsweringNode
                return TLSOptions(credentials: credentials, serverName: serverName.map { .fixed($0) } ?? usual)
            } catch { throw ShardKVError(.invalidArgument, error.description) }
        }
    }

    /// A secret that gives permissions to its holder. Its description hides it.
    public struct Token: Sendable, Hashable, CustomStringConvertible, CustomReflectable {
        package let secret: AccessToken

        /// As `shardkv token` printed it; spaces and line ends around it do not count.
        /// - Throws: INVALID_ARGUMENT for anything else.
        public init(_ text: String) throws(ShardKVError) {
            guard let secret = AccessToken(text) else {
                throw ShardKVError(
                    .invalidArgument,
                    "invalid token: a token begins with shardkv_ and has 72 characters"
                )
            }
            self.secret = secret
        }

        /// Not the token.
        public var description: String { secret.description }
        /// Empty.
        public var customMirror: Mirror { secret.customMirror }
    }

    /// Loads the client's certificate and authorities anew, if their files have changed.
    package func refreshCertificates() {
        switch credentials?.refresh() ?? .none {
        case .none: break
        case .loaded: logger.info("the changed certificates are loaded")
        case .refused(let error):
            logger.error("the changed certificates are refused, the last good ones stay: \(error)")
        }
    }
}
