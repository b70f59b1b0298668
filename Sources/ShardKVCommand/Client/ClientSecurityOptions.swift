import ArgumentParser
import Glibc
import KVSharding
import ShardKV

/// How a command proves who it is, and knows its servers.
struct ClientSecurityOptions: ParsableArguments {
    @Flag(help: "Use TLS, and trust this system's CAs.")
    var tls = false

    @Option(
        help: ArgumentHelp(
            "Use TLS, and trust this CA. (default: SHARDKV_TLS_CA)",
            valueName: "file"
        ),
        completion: .file()
    )
    var tlsCa: String?

    @Option(
        help: ArgumentHelp(
            "This client's certificate, for servers that want one. (default: SHARDKV_TLS_CERTIFICATE)",
            valueName: "file"
        ),
        completion: .file()
    )
    var tlsCertificate: String?

    @Option(
        help: ArgumentHelp(
            "The certificate's private key, if it is not in the same file. (default: SHARDKV_TLS_KEY)",
            valueName: "file"
        ),
        completion: .file()
    )
    var tlsKey: String?

    @Option(help: "The name in the servers' certificates, if it is not the address at which each is reached.")
    var tlsServerName: String?

    @Option(
        help: ArgumentHelp(
            "The file that holds this client's token; without it, the environment variable SHARDKV_TOKEN has the token itself.",
            valueName: "file"
        ),
        completion: .file()
    )
    var tokenFile: String?

    /// Nil = without TLS.
    var tlsOptions: ShardKVClient.TLS? {
        let authorities = tlsCa ?? Self.environment("SHARDKV_TLS_CA")
        let certificate = tlsCertificate ?? Self.environment("SHARDKV_TLS_CERTIFICATE")
        guard tls || authorities != nil || certificate != nil || tlsServerName != nil else { return nil }
        return ShardKVClient.TLS(
            authorities: authorities,
            certificate: certificate,
            key: tlsKey ?? Self.environment("SHARDKV_TLS_KEY"),
            serverName: tlsServerName
        )
    }

    func token() throws(CommandFailure) -> ShardKVClient.Token? {
        let text: String
        let source: String
        if let tokenFile {
            source = tokenFile
            do throws(ShardMapError) {
                text = String(decoding: try FileSnapshot(path: tokenFile).content, as: UTF8.self)
            } catch { throw CommandFailure(error.summary) }
        } else if let value = Self.environment("SHARDKV_TOKEN") {
            (source, text) = ("SHARDKV_TOKEN", value)
        } else {
            return nil
        }
        do throws(ShardKVError) { return try ShardKVClient.Token(text) } catch {
            throw CommandFailure("\(source): \(error.message)")
        }
    }

    /// Nil = not set, or empty.
    private static func environment(_ name: String) -> String? {
        getenv(name).map { String(cString: $0) }.flatMap { $0.isEmpty ? nil : $0 }
    }
}
