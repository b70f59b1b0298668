internal import KVWire

/// Why a whole Run is dropped, with all its writes and replies.
package enum RunFailure: Error {
    /// The commands are not a series of whole RESP arrays.
    case malformed
    /// The replies exceed their limit.
    case longReply
    /// No script may start now. The Run can be retried.
    case scriptsBusy
}

/// Executes commands on a keyspace. It does no I/O, and belongs to one thread.
package final class Interpreter {
    /// The size beyond which a hash, set, list or sorted set may not grow, in bytes.
    package var maxCollectionBytes: Int

    private let scripts: (any ScriptRunner)?
    private let parser = CommandParser()

    package init(scripts: (any ScriptRunner)?, maxCollectionBytes: Int) {
        self.scripts = scripts
        self.maxCollectionBytes = maxCollectionBytes
    }

    /// Executes the commands of a Run, and writes one reply for each. Returns the number of commands that did not run.
    package func run(
        _ commands: Bytes, atomic: Bool, maxReplyBytes: Int, in keyspace: any Keyspace, reply: ReplyWriter
    ) throws(RunFailure) -> Int {
        var rest = commands
        while !rest.isEmpty {
            guard case .complete(let arguments, let length) = parser.parse(rest) else { throw .malformed }
            execute(arguments, in: keyspace, reply: reply)
            rest = rest.part(length..<rest.count)
        }
        return 0
    }

    /// Executes one command of a script, and writes its reply.
    package func execute(_ arguments: Arguments, in keyspace: any Keyspace, reply: ReplyWriter) {
        reply.error(CommandTable.unknownCommandError(arguments))
    }
}
