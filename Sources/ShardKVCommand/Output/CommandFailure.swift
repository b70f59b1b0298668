import ShardKVServer

/// Ends the command: one line on standard error, then the exit code.
struct CommandFailure: Error, CustomStringConvertible {
    /// 0 = done, 1 = not found (or, from `stress`, a wrong answer), 2 and above = an error.
    let exitCode: Int32
    /// Without the leading `error:`; empty = say nothing.
    let message: String
    /// The same call may succeed later.
    var isTransient = false

    init(_ message: String, exitCode: Int32 = 2) {
        self.message = message
        self.exitCode = exitCode
    }

    static let notFound = CommandFailure("", exitCode: 1)

    /// The reader has closed the output, as `head` does. That is not an error.
    static let readerLeft = CommandFailure("", exitCode: 0)

    var description: String { message }

    /// What standard error shows: one line, whatever a peer put into its message.
    var line: String { "error: \(message.onOneLine)" }
}
