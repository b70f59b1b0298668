/// Recognizes misspelled names of commands, options, variables and fields.
package enum Spelling {
    /// Like `edits`, but ignores case, underscores, hyphens and spaces.
    package static func differences(_ word: String, _ other: String) -> Int {
        func folded(_ text: String) -> String { text.lowercased().filter { !"_- ".contains($0) } }
        return edits(folded(word), folded(other))
    }

    /// Returns the candidate that `word` probably misspells or abbreviates, or nil if none is close.
    package static func nearest(to word: String, in candidates: [String]) -> String? {
        let limit = word.count < 5 ? 1 : 2
        if candidates.contains(String(word.dropLast())) { return String(word.dropLast()) }
        if word.count > 1, let whole = candidates.first(where: { $0.hasPrefix(word) }) { return whole }
        return candidates.map { ($0, edits(word, $0)) }.filter { $0.1 <= limit }.min { $0.1 < $1.1 }?.0
    }

    /// The number of insertions, deletions, substitutions and adjacent swaps that turn `word` into `other`. Above
    /// 2 it is only a lower bound, because `word` may be a huge value that was taken for a name.
    package static func edits(_ word: String, _ other: String) -> Int {
        let excess = abs(word.count - other.count)
        if excess > 2 { return excess }
        let word = Array(word)
        let other = Array(other)
        // distances[i][j] compares the first i characters of `word` with the first j characters of `other`.
        var distances = (0...word.count).map { i in (0...other.count).map { j in i == 0 ? j : i } }
        for i in word.indices {
            for j in other.indices {
                let replaced = distances[i][j] + (word[i] == other[j] ? 0 : 1)
                var distance = min(replaced, distances[i][j + 1] + 1, distances[i + 1][j] + 1)
                if i > 0, j > 0, word[i] == other[j - 1], word[i - 1] == other[j] {
                    distance = min(distance, distances[i - 1][j - 1] + 1)
                }
                distances[i + 1][j + 1] = distance
            }
        }
        return distances[word.count][other.count]
    }
}
