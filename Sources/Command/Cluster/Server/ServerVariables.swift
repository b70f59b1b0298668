import Glibc
import KVCore

/// The server's options from the environment: `SHARDKV_SERVER_MAX_MEMORY=4GiB` is `--max-memory=4GiB`.
///
/// The prefix keeps them apart from the variables of the client commands, such as a client's certificate.
struct ServerVariables {
    static let prefix = "SHARDKV_SERVER_"

    /// The sorted names of the variables that produced an option.
    private(set) var names: [String] = []
    /// The equivalent options. They go before the command line's arguments, which then override them.
    private(set) var options: [String] = []
    /// Why a variable is refused. Whitespace is not removed, because it may be part of the name of a data directory.
    private(set) var fault: String?

    /// - Parameter environment: `NAME=VALUE` entries. The value `true` sets a flag; `false` and empty values are
    ///   ignored.
    init(_ environment: [String] = Self.environment) {
        for entry in environment.sorted() where entry.hasPrefix(Self.prefix) {
            let name = entry.prefix { $0 != "=" }
            let value = entry.dropFirst(name.count + 1)
            if value != value.trimmed { fault = "\(name) begins or ends with a space or a carriage return" }
            if value.isEmpty || value == "false" { continue }
            let option = "--" + name.dropFirst(Self.prefix.count).lowercased().map { $0 == "_" ? "-" : $0 }
            names.append(String(name))
            options.append(value == "true" ? option : "\(option)=\(value)")
        }
    }

    /// A hint for usage errors that lists the variables in use, or nil if there are none.
    var advice: String? {
        names.isEmpty ? nil : "Options were also set by these environment variables: \(names.joined(separator: ", "))"
    }

    /// The `NAME=VALUE` entries of this process.
    static var environment: [String] {
        var entries: [String] = []
        while let entry = environ[entries.count] { entries.append(String(cString: entry)) }
        return entries
    }
}
