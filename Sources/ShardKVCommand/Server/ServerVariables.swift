import Glibc

/// The server's options from the environment: `SHARDKV_SERVER_MAX_MEMORY=4GiB` is `--max-memory=4GiB`.
///
/// The prefix keeps them apart from the variables of the client commands, such as a client's certificate.
struct ServerVariables {
    private static let prefix = "SHARDKV_SERVER_"

    /// Those that count, sorted.
    private(set) var names: [String] = []
    /// They go before the words of the command line, because the last value of an option counts.
    private(set) var options: [String] = []

    /// - Parameter environment: `NAME=VALUE` each. `true` sets a flag. `false` and an empty value mean nothing.
    init(_ environment: [String] = Self.environment) {
        for entry in environment.sorted() where entry.hasPrefix(Self.prefix) {
            let name = entry.prefix { $0 != "=" }
            let value = entry.dropFirst(name.count + 1)
            if value.isEmpty || value == "false" { continue }
            let option = "--" + name.dropFirst(Self.prefix.count).lowercased().map { $0 == "_" ? "-" : $0 }
            names.append(String(name))
            options.append(value == "true" ? option : "\(option)=\(value)")
        }
    }

    /// A line for a usage error, whose cause may not be on the command line. Nil = no variable counts.
    var advice: String? { names.isEmpty ? nil : "These variables gave options too: \(names.joined(separator: ", "))" }

    private static var environment: [String] {
        var entries: [String] = []
        while let entry = environ[entries.count] { entries.append(String(cString: entry)) }
        return entries
    }
}
