import KVCore
import KVOperations

/// An operator's `server.env`. systemd reads its copies, and skips or reinterprets what it does not understand, so
/// only lines that have one meaning are accepted.
struct ServerOptionsFile {
    struct Entry {
        let line: Int
        let name: String
        /// The value with its quotes, if it has any.
        let written: String

        var value: String { "\"'".contains(written.first ?? " ") ? String(written.dropFirst().dropLast()) : written }
    }

    private static let otherNames = ["SHARDKV_OPTIONS", "SHARDKV_REDIS_CLUSTER_LISTEN"]

    private(set) var entries: [Entry] = []

    /// - Parameter path: for messages.
    init(_ text: String, path: String) throws(CommandFailure) {
        let lines = text.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline).map(\.trimmed)
        for (number, line) in zip(1..., lines) where !"#;".contains(line.first ?? "#") {
            let parts = line.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
            let words = parts[0].split(whereSeparator: \.isWhitespace).drop { $0 == "export" }
            guard parts.count == 2, words.count == 1, let name = words.first.map(String.init) else {
                throw CommandFailure("\(path): line \(number): expected NAME=VALUE")
            }
            let entry = Entry(line: number, name: name, written: parts[1].trimmed)
            if let fault = Self.fault(of: entry) { throw CommandFailure("\(path): line \(number): \(fault)") }
            entries.append(entry)
        }
    }

    /// The entries as systemd needs them.
    var text: String { entries.map { "\($0.name)=\($0.written)\n" }.joined() }

    private static func fault(of entry: Entry) -> String? {
        let isName = entry.name.allSatisfy { $0.isASCII && ($0.isUppercase || $0.isNumber || $0 == "_") }
        guard isName, entry.name.hasPrefix("SHARDKV_SERVER_") || otherNames.contains(entry.name) else {
            return "\(entry.name) is no server option; a name looks like SHARDKV_SERVER_MAX_MEMORY"
        }
        if entry.written.contains("\\") { return "a value must be on one line, and have no backslash" }
        guard let quote = entry.written.first, "\"'".contains(quote) else {
            let hasComment = entry.written.split(whereSeparator: \.isWhitespace).contains { $0.hasPrefix("#") }
            return hasComment ? "systemd would take the comment for a part of the value: give it its own line" : nil
        }
        let isClosedAtEnd = entry.written.dropFirst().firstIndex(of: quote) == entry.written.indices.last
        return isClosedAtEnd ? nil : "the closing quote must end the line"
    }
}
