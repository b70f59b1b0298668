import ArgumentParser
import KVMetadata
import KVShardMap
import KVTLS
package import ShardKVServer

/// A server's options for listening addresses, TLS and authentication.
struct ServerSecurityOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            """
            Accept plaintext at this address instead of the node's address in the shard map. Use none to listen \
            only at --tls-listen.
            """,
            valueName: "host:port"
        )
    )
    var listen: ServerSecurity.PlainListener?

    @Option(
        help: ArgumentHelp(
            """
            The server certificate. With this option, clients and other servers must use TLS at the node's address, \
            unless you also set --tls-listen.
            """,
            valueName: "file"
        ),
        completion: .file()
    )
    var tlsCertificate: String?

    @Option(
        help: ArgumentHelp("The private key, if the certificate file does not include it.", valueName: "file"),
        completion: .file()
    )
    var tlsKey: String?

    @Option(
        help: ArgumentHelp(
            """
            The CA certificate for verifying other servers and clients (mTLS). A client must present a certificate \
            from this CA or, if --tokens is set, a token.
            """,
            valueName: "file"
        ),
        completion: .file()
    )
    var tlsCa: String?

    @Option(
        help: """
            Use this option to migrate a running cluster to TLS. The modes allow and prefer accept both TLS and \
            plaintext connections. Outgoing connections use plaintext with allow, and TLS with prefer. The mode \
            require uses only TLS.
            """
    )
    var tlsMode = ServerSecurity.TLSMode.require

    @Option(
        help: ArgumentHelp(
            "Accept TLS connections at this address, and plaintext connections at the node's address.",
            valueName: "host:port"
        )
    )
    var tlsListen: NodeAddress?

    @Option(
        help: ArgumentHelp(
            "The ACL file of tokens and permissions, which is reloaded when it changes. See shardkv token.",
            valueName: "file"
        ),
        completion: .file()
    )
    var tokens: String?

    @Flag(help: "Allow serving other machines without TLS or without tokens.")
    var insecure = false

    /// Loads the certificates and the tokens file.
    func load(node: String) throws(StartFailure) -> ServerSecurity {
        try ServerSecurity(
            node: node,
            plain: listen,
            tlsListen: tlsListen,
            files: tlsCertificate.map { TLSFiles(certificate: $0, key: tlsKey, authorities: tlsCa) },
            mode: tlsMode,
            tokensPath: tokens,
            isInsecure: insecure
        )
    }

    func validate() throws {
        guard tlsCertificate == nil else { return }
        if tlsKey != nil { throw ValidationError("--tls-key needs --tls-certificate FILE") }
        if tlsCa != nil { throw ValidationError("--tls-ca needs --tls-certificate FILE") }
        if tlsMode != .require { throw ValidationError("--tls-mode needs --tls-certificate FILE") }
        if tlsListen != nil { throw ValidationError("--tls-listen needs --tls-certificate FILE") }
        if listen == ServerSecurity.PlainListener.none {
            throw ValidationError("--listen none needs --tls-certificate FILE")
        }
    }
}

extension ServerSecurity.PlainListener: ExpressibleByArgument {
    package init?(argument: String) {
        if argument == "none" {
            self = .none
        } else if let address = NodeAddress(argument: argument) {
            self = .at(address)
        } else {
            return nil
        }
    }
}

extension ServerSecurity.TLSMode: ExpressibleByArgument {}
