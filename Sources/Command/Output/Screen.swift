import KVStatus

/// Shortens a command's output so that it fits a terminal of 120 columns and 50 rows.
struct Screen {
    static let columns = 120
    /// The rows available for output. The other four are for the command line, an error and the next prompt.
    static let rows = 46

    /// Whether output is shortened at all. `--all` turns this off.
    let isLimited: Bool

    /// Returns the number of terminal rows that the lines occupy after wrapping.
    static func height(of lines: [String]) -> Int { lines.reduce(0) { $0 + $1.count / columns + 1 } }

    /// Returns the text as one line. If it needs more than `rows` rows, words in its middle are replaced by an
    /// ellipsis.
    func shortened(_ text: String, toRows rows: Int = 2) -> String {
        // This leaves room for a prefix such as `error: `.
        let text = text.onOneLine
        let limit = rows * Self.columns - 12
        guard isLimited, text.count > limit else { return text }
        let head = text.prefix(limit / 2)
        let tail = text.suffix(limit / 2)
        return "\(head[..<(head.lastIndex(of: " ") ?? head.endIndex)]) …\(tail.drop { $0 != " " })"
    }

    /// Returns the lines that fit into `rows`, in their original order, and a final line that counts the omitted ones.
    /// - Parameters:
    ///   - noun: what the lines are, in the plural.
    ///   - rank: returns the priority of the line at an index. Lines with a lower rank are kept first.
    func fit(_ lines: [String], rows: Int, noun: String, rank: (Int) -> Int = { _ in 0 }) -> [String] {
        guard isLimited, Self.height(of: lines) > rows else { return lines }
        var kept = [Int]()
        var free = rows - 1
        for index in lines.indices.sorted(by: { (rank($0), $0) < (rank($1), $1) }) {
            free -= Self.height(of: [lines[index]])
            if free < 0 { break }
            kept.append(index)
        }
        return kept.sorted().map { lines[$0] } + ["… and \(lines.count - kept.count) more \(noun); --all shows them"]
    }
}

extension Sequence where Element: Hashable {
    /// For each element, the number of equal elements before it. As the rank for `Screen.fit`, it keeps one line of
    /// each kind before a second line of any kind.
    var repetitions: [Int] {
        var counts: [Element: Int] = [:]
        return map { element in
            defer { counts[element, default: 0] += 1 }
            return counts[element, default: 0]
        }
    }
}
