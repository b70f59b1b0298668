import ArgumentParser

/// Hints for usage errors, beyond those that the argument parser gives.
enum UsageAdvice {
    /// Returns an error message with a suggestion if `words` name an unknown subcommand, and nil otherwise.
    static func unknownCommand(in words: [String]) -> String? {
        var command: any ParsableCommand.Type = RootCommand.self
        var path = "shardkv"
        for word in words.first == "help" ? words.dropFirst() : words[...] {
            let subcommands = command.configuration.subcommands
            if subcommands.isEmpty || word.hasPrefix("-") { return nil }
            guard let next = subcommands.first(where: { $0._commandName == word }) else {
                if command.configuration.defaultSubcommand != nil { return nil }
                let near = nearest(to: word, in: subcommands.map { $0._commandName })
                let advice = near.map { "did you mean '\($0)'?" } ?? "run '\(path) --help' to list the commands"
                return "\(path) has no command '\(word)'; \(advice)"
            }
            command = next
            path += " \(word)"
        }
        return nil
    }

    static func unknownOption(_ word: String, of command: any ParsableCommand.Type) -> ValidationError {
        let near = nearest(to: word, in: options(of: command))
        return ValidationError("Unknown option '\(word)'" + (near.map { ". Did you mean '\($0)'?" } ?? ""))
    }

    /// Returns a hint about `--` if one of `words` looks like a key or value that begins with a dash.
    static func dash(in words: [String]) -> String? {
        let commands: [any ParsableCommand.Type] = [
            GetCommand.self, SetCommand.self, DeleteCommand.self, ExplainCommand.self, TouchCommand.self,
            TTLCommand.self, KeysCommand.self, WatchCommand.self,
        ]
        guard let command = commands.first(where: { $0._commandName == words.first }), !words.contains("--") else {
            return nil
        }
        let options = options(of: command)
        let isMeant = words.dropFirst().contains { word in
            // An option, even with one typo, is not meant as a key.
            let name = String(word.prefix { $0 != "=" })
            let isOption = options.contains { abs($0.count - name.count) <= 1 && editDistance(name, $0) <= 1 }
            return word.hasPrefix("-") && word != "-" && !isOption
        }
        let example = "shardkv \(command._commandName) -- KEY" + (command == SetCommand.self ? " VALUE" : "")
        return isMeant ? "A key or value that begins with a dash goes after --: \(example)" : nil
    }

    /// Returns the candidate that `word` probably misspells or abbreviates, or nil if none is close.
    static func nearest(to word: String, in candidates: [String]) -> String? {
        let limit = word.count < 5 ? 1 : 2
        if candidates.contains(String(word.dropLast())) { return String(word.dropLast()) }
        if word.count > 1, let whole = candidates.first(where: { $0.hasPrefix(word) }) { return whole }
        // Skip candidates whose length differs too much: `word` may be a huge value that was taken for an option.
        let near = candidates.filter { abs($0.count - word.count) <= limit }.map { ($0, editDistance(word, $0)) }
        return near.filter { $0.1 <= limit }.min { $0.1 < $1.1 }?.0
    }

    /// The number of insertions, deletions, substitutions and adjacent swaps that turn `word` into `other`.
    private static func editDistance(_ word: String, _ other: String) -> Int {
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

    /// Returns the command's long options, such as `--timeout`, by parsing its help text.
    private static func options(of command: any ParsableCommand.Type) -> [String] {
        let words = RootCommand.helpMessage(for: command).split { !$0.isLetter && $0 != "-" }
        return words.filter { $0.hasPrefix("--") && $0.count > 2 }.map(String.init)
    }
}
