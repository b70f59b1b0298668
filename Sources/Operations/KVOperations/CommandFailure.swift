import KVStatus

/// An error that makes the command print one line on standard error and exit.
struct CommandFailure: Error, CustomStringConvertible {
    /// The exit code: 0 for success, 1 for a negative result (such as "not found" or a failed condition), and 2 or more
    /// for an error.
    let exitCode: Int32
    /// The message without the `error:` prefix. If it is empty, nothing is printed.
    let message: String
    /// The same call may succeed later.
    var isTransient = false
    /// The cause is a call that failed with the status UNAVAILABLE.
    var isUnavailable = false
    /// The cause is a write that was refused for its size or for lack of memory, so a smaller one may succeed.
    var isTooLarge = false

    init(_ message: String, exitCode: Int32 = 2) {
        self.message = message
        self.exitCode = exitCode
    }

    static let notFound = CommandFailure("", exitCode: 1)

    /// The reader has closed the output, as `head` does. That is not an error.
    static let readerLeft = CommandFailure("", exitCode: 0)

    var description: String { message }

    /// The text for standard error. It is one line even if a server's message contained newlines.
    var line: String { "error: \(message.onOneLine)" }
}
