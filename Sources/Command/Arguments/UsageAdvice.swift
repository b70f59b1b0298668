import ArgumentParser
import KVCore
import Synchronization

/// Hints for usage errors, beyond those that the argument parser gives.
enum UsageAdvice {
    /// What the last refused value should have looked like. The argument parser has no way to pass this on.
    private static let expectedForm = Mutex<String?>(nil)

    /// Returns nil, and notes the form for the error message.
    static func refuseValue<Value>(expecting form: String) -> Value? {
        expectedForm.withLock { $0 = form }
        return nil
    }

    static func takeExpectedForm() -> String? { expectedForm.withLock { $0.take() } }

    /// Returns an error message with a suggestion if `words` name an unknown subcommand, and nil otherwise.
    static func unknownCommand(in words: [String]) -> String? {
        var command: any ParsableCommand.Type = RootCommand.self
        var path = "shardkv"
        for word in words.first == "help" ? words.dropFirst() : words[...] {
            let subcommands = command.configuration.subcommands
            if subcommands.isEmpty || word.hasPrefix("-") { return nil }
            guard let next = subcommands.first(where: { $0._commandName == word }) else {
                if command.configuration.defaultSubcommand != nil { return nil }
                let near = Spelling.nearest(to: word, in: subcommands.map { $0._commandName })
                let advice = near.map { "did you mean '\($0)'?" } ?? "run '\(path) --help' to list the commands"
                return "\(path) has no command '\(word)'; \(advice)"
            }
            command = next
            path += " \(word)"
        }
        return nil
    }

    static func unknownOption(_ word: String, of command: any ParsableCommand.Type) -> ValidationError {
        let near = Spelling.nearest(to: word, in: options(of: command))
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
            let isOption = options.contains { Spelling.edits(name, $0) <= 1 }
            return word.hasPrefix("-") && word != "-" && !isOption
        }
        let example = "shardkv \(command._commandName) -- KEY" + (command == SetCommand.self ? " VALUE" : "")
        return isMeant ? "A key or value that begins with a dash goes after --: \(example)" : nil
    }

    /// Returns the command's long options, such as `--timeout`, by parsing its help text.
    static func options(of command: any ParsableCommand.Type) -> [String] {
        let words = RootCommand.helpMessage(for: command).split { !$0.isLetter && $0 != "-" }
        return words.filter { $0.hasPrefix("--") && $0.count > 2 }.map(String.init)
    }
}
