import ArgumentParser
import KVOperations

/// The option `--yes`, and the prompt before a change that erases data or reduces redundancy.
///
/// docs/reference/command-line.md lists the commands that ask. All text goes to standard error, so the prompt stays
/// visible when the output is redirected.
struct Confirmation: ParsableArguments {
    @Flag(name: .customLong("yes"), help: "Do not ask for confirmation.")
    var isGiven = false

    /// Prints what a change would lose, without asking. Dry runs use this.
    /// - Parameter losses: phrases that complete "this would", such as "delete 3 keys".
    static func warn(of losses: [String]) {
        for loss in losses { StandardStream.note("warning: this would \(loss)") }
    }

    /// Prints what a change will lose, and asks for confirmation. Does nothing if there are no losses.
    /// - Throws: as `require(isJSON:)`.
    func require(toAccept losses: [String], isJSON: Bool) throws(CommandFailure) {
        if losses.isEmpty { return }
        guard isGiven || Self.canAsk(isJSON: isJSON) else {
            let summary = losses.joined(separator: ", and ")
            throw CommandFailure("nothing was changed: this would \(summary); add --yes to confirm")
        }
        for loss in losses { StandardStream.note("warning: this will \(loss)") }
        try require(isJSON: isJSON)
    }

    /// Asks for confirmation of a change that the caller has already described.
    /// - Parameter isJSON: the output is for a program, so there is nobody to ask.
    /// - Throws: unless `--yes` is given, or the user types yes at a terminal.
    func require(isJSON: Bool) throws(CommandFailure) {
        if isGiven { return }
        guard Self.canAsk(isJSON: isJSON) else { throw CommandFailure("nothing was changed: add --yes to confirm") }
        try StandardStream.error.write("Continue? Type yes: ")
        guard readLine()?.split(separator: " ") == ["yes"] else { throw CommandFailure("nothing was changed") }
    }

    /// Whether there is a user who can answer a prompt.
    static func canAsk(isJSON: Bool) -> Bool { !isJSON && StandardStream.input.isTerminal }
}
