/// The error reply of a command.
struct CommandError: Error {
    let text: String

    init(_ text: String) { self.text = text }
}

/// One command, with all that it may use.
struct Call {
    let arguments: Arguments
    let keyspace: any Keyspace
    let reply: ReplyWriter
}
