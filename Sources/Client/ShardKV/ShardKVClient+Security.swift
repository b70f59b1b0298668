package import KVConnections
internal import KVShardMap
internal import KVTLS
package import KVWire
internal import Logging

extension ShardKVClient {
    /// The client's TLS settings. Certificates and keys are given as paths of PEM files. The client notices when
    /// they change, and replaces its connections without failing a call.
    public struct TLS: Sendable, Hashable {
        /// The CA certificates with which servers are verified, or nil for the system's trust store.
        public var authorities: String?
        /// The client's certificate, for servers that require one.
        public var certificate: String?
        /// The certificate's private key, or nil if it is in the certificate's file.
        public var key: String?
        /// The name that every server's certificate must have. If it is nil, each certificate must have the host name
        /// or IP address by which its server is reached. Behind a forwarded port, set it to the node's name.
        public var serverName: String?

        /// Creates TLS settings. Without arguments, servers are verified against the system's trust store.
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

        /// - Throws: INVALID_ARGUMENT if a file or the server name cannot be used.
        package func options() throws(ShardKVError) -> TLSOptions {
            // For OpenSSL, an empty name matches every certificate, and a leading dot matches all subdomains.
            if let name = serverName?.utf8,
                !(1...253).contains(name.count) || name.first == UInt8(ascii: ".") || name.contains(0)
            {
                throw ShardKVError(.invalidArgument, "the TLS server name must be a host name or an IP address")
            }
            let files = TLSFiles(certificate: certificate, key: key, authorities: authorities)
            do throws(TLSError) {
                let credentials = try TLSCredentials(files, role: .client)
                return TLSOptions(credentials: credentials, serverName: serverName.map { .fixed($0) } ?? .address)
            } catch { throw ShardKVError(.invalidArgument, error.description) }
        }
    }

    /// A secret that gives permissions to its holder. Its description hides it.
    public struct Token: Sendable, Hashable, CustomStringConvertible, CustomReflectable {
        package let secret: AccessToken
        /// The file from which it was read, if any.
        private(set) var path: String?

        /// Parses a token that `shardkv token` printed, ignoring surrounding whitespace.
        /// - Throws: INVALID_ARGUMENT if the text is not a token.
        public init(_ text: String) throws(ShardKVError) {
            guard let secret = AccessToken(text) else {
                throw ShardKVError(
                    .invalidArgument,
                    "invalid token: a token begins with shardkv_ and has 72 characters"
                )
            }
            self.secret = secret
        }

        /// Reads the token that a file holds. A client follows the file: a new token is in use a second later, also on
        /// open connections.
        /// - Throws: INVALID_ARGUMENT if the file cannot be read, or holds no token.
        public init(file path: String) throws(ShardKVError) {
            let text: String
            do throws(ShardMapError) { text = try TextFile.read(path, maxBytes: AccessToken.maxFileBytes) } catch {
                throw ShardKVError(.invalidArgument, error.summary)
            }
            do throws(ShardKVError) { try self.init(text) } catch {
                throw ShardKVError(.invalidArgument, "\(path): \(error.message)")
            }
            self.path = path
        }

        /// A placeholder that does not reveal the token.
        public var description: String { secret.description }
        /// An empty mirror, so that `dump` does not reveal the token.
        public var customMirror: Mirror { secret.customMirror }
    }
}

extension Logger {
    func log(_ event: CredentialReloader.Event) {
        switch event {
        case .loadedCertificates: info("the changed certificates are loaded")
        case .loadedToken: info("the changed token is loaded")
        case .refused(let why): error("the changed credentials are refused, so the previous ones remain in use: \(why)")
        }
    }
}
