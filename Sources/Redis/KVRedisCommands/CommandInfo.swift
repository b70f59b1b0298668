/// The commands that the port's session executes, because they concern the connection, the cluster or all keys.
package enum SessionCommand: Sendable {
    case auth, hello, quit, reset, select, client, command, info, role, config, wait, readonly, readwrite
    case sentinel, cluster, slowlog
    case scan, keys, dbsize, flushdb, flushall
    case multi, exec, discard, unwatch, subscribe, unsubscribe, psubscribe, punsubscribe
    /// The interpreter executes these commands, but the session also does some work before or after.
    case ping, echo, watch, blpop, script, evalsha
}

/// The description of one Redis command: a row of the `CommandTable`. The session, which serves a client's connection,
/// executes some commands itself. It sends the others to a shard's `Interpreter`, in a batch called a Run.
package struct CommandInfo: Sendable {
    package enum Group: String, Sendable, CaseIterable {
        case connection, discovery, keys, scans, strings, hashes, sets, lists
        case sortedSets = "sorted sets"
        case transactions, scripts, messages
    }

    /// Where the keys are among a command's arguments.
    package enum Keys: Sendable {
        case none
        /// From the first argument up to `last`, which counts from the end if it is negative.
        case through(last: Int, step: Int = 1)
        /// The second argument is the number of keys that follow it, as in EVAL.
        case counted
        /// The first argument is the number of keys, each of which is followed by its value, as in MSETEX.
        case countedPairs
    }

    struct Flags: OptionSet {
        let rawValue: UInt8

        static var write: Flags { Flags(rawValue: 1) }
        static var noMulti: Flags { Flags(rawValue: 2) }
        static var noScript: Flags { Flags(rawValue: 4) }
        /// The command runs or compiles a Lua script, and so cannot be called from a script.
        static var script: Flags { Flags(rawValue: 8).union(.noScript) }
    }

    typealias Body = @Sendable (Call) throws -> Void

    struct Row {
        let name: StaticString
        let arity: Int
        let keys: Keys
        let flags: Flags
        let session: SessionCommand?
        let body: Body?
        var group = Group.connection
        var number: UInt16 = 0
    }

    /// Rows are immutable and never freed, so threads share them without counting references.
    nonisolated(unsafe) let row: UnsafePointer<Row>

    /// The command's name, in lowercase.
    package var name: String { row.pointee.name.description }
    /// The command's index in `CommandTable.all`.
    package var number: UInt16 { row.pointee.number }
    package var group: Group { row.pointee.group }
    /// The number of arguments, including the name. A negative number is a minimum.
    package var arity: Int { row.pointee.arity }
    package var keys: Keys { row.pointee.keys }
    /// Whether the command may change records. If so, its Run must not be read-only.
    package var writes: Bool { row.pointee.flags.contains(.write) }
    package var isAllowedInMulti: Bool { !row.pointee.flags.contains(.noMulti) }
    package var isAllowedInScripts: Bool { isInterpreted && !row.pointee.flags.contains(.noScript) }
    /// What the session does for this command, or nil if it only passes the command on to the interpreter.
    package var session: SessionCommand? { row.pointee.session }
    /// Whether the interpreter implements the command, so that it can be part of a Run.
    package var isInterpreted: Bool { row.pointee.body != nil }

    var needsScriptWorker: Bool { row.pointee.flags.contains(.script) }

    package func accepts(argumentCount count: Int) -> Bool { arity < 0 ? count >= -arity : count == arity }
    package var arityError: String { "ERR wrong number of arguments for '\(name)' command" }

    /// The indices of the keys. They are in bounds even if the arguments are wrong.
    package func keyIndices(in arguments: Arguments) -> StrideTo<Int> {
        let count = arguments.count
        switch keys {
        case .through(let last, let step):
            return stride(from: 1, to: min(last < 0 ? count + last + 1 : last + 1, count), by: step)
        case .counted where count > 3:
            guard let number = arguments[2].integer, (0...count - 3).contains(number) else { break }
            return stride(from: 3, to: 3 + number, by: 1)
        case .countedPairs where count > 3:
            guard let number = arguments[1].integer, (0...(count - 2) / 2).contains(number) else { break }
            return stride(from: 2, to: 2 + 2 * number, by: 2)
        default: break
        }
        return stride(from: 0, to: 0, by: 1)
    }

    package func forEachKey(in arguments: Arguments, _ body: (Bytes) -> Void) {
        for index in keyIndices(in: arguments) { body(arguments[index]) }
    }
}
