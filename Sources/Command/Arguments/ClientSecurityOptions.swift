import ArgumentParser
import KVOperations
import ShardKV

/// The TLS and authentication options of client commands.
struct ClientSecurityOptions: ParsableArguments {
    @Flag(help: "Use TLS, and trust the system's certificate authorities (CAs).")
    var tls = false

    @Option(
        help: ArgumentHelp(
            "Use TLS, and trust the CA certificate in this file. (default: SHARDKV_TLS_CA)",
            valueName: "file"
        ),
        completion: .file()
    )
    var tlsCa: String?

    @Option(
        help: ArgumentHelp(
            "The client certificate, for servers that require mutual TLS (mTLS). (default: SHARDKV_TLS_CERTIFICATE)",
            valueName: "file"
        ),
        completion: .file()
    )
    var tlsCertificate: String?

    @Option(
        help: ArgumentHelp(
            "The private key, if the certificate file does not include it. (default: SHARDKV_TLS_KEY)",
            valueName: "file"
        ),
        completion: .file()
    )
    var tlsKey: String?

    @Option(
        help: ArgumentHelp(
            """
            The name to expect in server certificates, for example when you connect through a forwarded port. \
            (default: SHARDKV_TLS_SERVER_NAME, or the host in the server's address)
            """,
            valueName: "name"
        )
    )
    var tlsServerName: String?

    @Option(
        help: ArgumentHelp(
            """
            The file that contains the access token. (default: the token in SHARDKV_TOKEN, or the file in \
            SHARDKV_TOKEN_FILE)
            """,
            valueName: "file"
        ),
        completion: .file()
    )
    var tokenFile: String?

    /// The TLS settings from the options and the environment, or nil if TLS is off.
    var tlsOptions: ShardKVClient.TLS? {
        let given = ShardKVClient.TLS(
            authorities: tlsCa,
            certificate: tlsCertificate,
            key: tlsKey,
            serverName: tlsServerName
        )
        return ClientVariables.ofProcess.tls(completing: tls || given != ShardKVClient.TLS() ? given : nil)
    }

    func token() throws(CommandFailure) -> ShardKVClient.Token? {
        do throws(ShardKVError) {
            guard let tokenFile else { return try ClientVariables.ofProcess.token() }
            return try ShardKVClient.Token(file: tokenFile)
        } catch { throw CommandFailure(error.message) }
    }
}
