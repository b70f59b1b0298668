import ArgumentParser
import KVMetadata
import KVShardMap
import KVTLS
package import ShardKVServer

/// A server's options for listening addresses, TLS and authentication.
struct ServerSecurityOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            "Listen here instead of at the node's address in the shard map; none = only at --tls-listen.",
            valueName: "host:port"
        )
    )
    var listen: ServerSecurity.PlainListener?

    @Option(
        help: ArgumentHelp(
            """
            This server's certificate. The node's address then requires TLS, from clients and servers, unless you add \
            --tls-listen.
            """,
            valueName: "file"
        ),
        completion: .file()
    )
    var tlsCertificate: String?

    @Option(
        help: ArgumentHelp("The certificate's private key, if it is not in the same file.", valueName: "file"),
        completion: .file()
    )
    var tlsKey: String?

    @Option(
        help: ArgumentHelp(
            """
            The CA of the other servers and the clients. Clients need a certificate from it or, with --tokens, a \
            token.
            """,
            valueName: "file"
        ),
        completion: .file()
    )
    var tlsCa: String?

    @Option(
        help: """
            For migrating a running cluster to TLS. allow and prefer accept both kinds of connections; allow connects \
            without TLS, and prefer with it. require uses only TLS.
            """
    )
    var tlsMode = ServerSecurity.TLSMode.require

    @Option(
        help: ArgumentHelp(
            "Serve TLS here, and plain connections at the node's address.",
            valueName: "host:port"
        )
    )
    var tlsListen: NodeAddress?

    @Option(
        help: ArgumentHelp(
            "The ACL file of tokens and permissions; see shardkv token. It is reloaded when it changes.",
            valueName: "file"
        ),
        completion: .file()
    )
    var tokens: String?

    @Flag(help: "Serve other machines without TLS, or without tokens.")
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
