/// Option spellings that the help does not show, but that existing scripts use.
///
/// The argument parser cannot hide one name of an option, so these are rewritten before parsing.
enum OptionAliases {
    private static let aliases: [(command: [String], alias: String, option: String)] = [
        (["export"], "--target-cert", "--target-certificate"),
        (["plan"], "--shards", "--moves"),
        (["redis", "import"], "--source-cert", "--source-certificate"),
        (["shardmap", "show"], "--nodes", "--names"),
        (["stress"], "--check=true", "--check"),
        (["stress"], "--check=false", "--no-check"),
        (["stress"], "--check-ttl=true", "--check-ttl"),
        (["stress"], "--check-ttl=false", "--no-check-ttl"),
    ]

    /// Returns the program's arguments with each alias replaced by its option. Arguments after `--` are unchanged.
    static func resolve(in words: [String]) -> [String] {
        var resolved = words
        for (index, word) in words.prefix(while: { $0 != "--" }).enumerated() {
            func replace(_ alias: String, with option: String) {
                if word == alias || word.hasPrefix(alias + "=") {
                    resolved[index] = option + word.dropFirst(alias.count)
                }
            }
            for entry in aliases where words.starts(with: entry.command) { replace(entry.alias, with: entry.option) }

            // `stress` has no positional arguments, so a value after --json can only be a file.
            let hasValue = word.contains("=") || words.dropFirst(index + 1).first?.hasPrefix("-") == false
            if words.first == "stress", hasValue { replace("--json", with: "--json-file") }
        }
        return resolved
    }
}
