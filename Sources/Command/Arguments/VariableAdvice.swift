import KVCore

/// Finds environment variables that were probably meant for ShardKV, and that it ignores.
enum VariableAdvice {
    private static let prefix = "SHARDKV_"
    private static let known: [String] = [
        "URL", "SHARDMAP", "TOKEN", "TOKEN_FILE", "TLS_CA", "TLS_CERTIFICATE", "TLS_KEY", "TLS_SERVER_NAME", "HISTORY",
        "OPTIONS", "REDIS_CLUSTER_LISTEN",
    ].map { prefix + $0 }

    /// Returns a warning for each such variable. None is an error, because Kubernetes sets many with our prefix.
    /// - Parameter environment: `NAME=VALUE` entries.
    static func warnings(about environment: [String], isServer: Bool) -> [String] {
        let unknown = environment.map { String($0.prefix { $0 != "=" }) }.filter {
            $0.uppercased().hasPrefix(prefix) && !known.contains($0) && !$0.hasPrefix(ServerVariables.prefix)
        }
        let options = isServer && !unknown.isEmpty ? UsageAdvice.options(of: ServerCommand.self) : []
        return unknown.sorted().compactMap { name in
            let rest = String(name.uppercased().dropFirst(prefix.count))
            let option = options.first { [$0, "server" + $0].contains { Spelling.differences(rest, $0) == 0 } }
            let variable = option.map {
                ServerVariables.prefix + $0.dropFirst(2).uppercased().replacing("-", with: "_")
            }
            let meant = variable ?? known.first { Spelling.differences(name, $0) <= 1 }
            return meant.map { "warning: the variable \(name) is ignored; did you mean \($0)?" }
        }
    }
}
