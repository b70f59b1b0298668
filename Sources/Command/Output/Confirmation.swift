import Glibc
import KVOperations

/// The question before a change that may lose data.
enum Confirmation {
    /// Throws unless the user types yes at a terminal.
    /// - Parameter isJSON: the output is for a program, so there is nobody to ask.
    static func require(isJSON: Bool) throws(CommandFailure) {
        guard !isJSON, isatty(STDIN_FILENO) == 1 else {
            throw CommandFailure("nothing was changed: add --yes to confirm")
        }
        try StandardStream.output.write("Continue? Type yes: ")
        guard readLine()?.trimmingPrefix(while: { $0 == " " }) == "yes" else {
            throw CommandFailure("nothing was changed")
        }
    }
}
