/// Every command of the Redis port. The session, the interpreter, COMMAND and docs/redis.md all follow this table.
package enum CommandTable {
    private typealias Row = CommandInfo.Row

    package static let all: [CommandInfo] = CommandInfo.Group.allCases.flatMap { group in
        rows(of: group).map {
            let row = UnsafeMutablePointer<Row>.allocate(capacity: 1)
            row.initialize(to: $0)
            row.pointee.group = group
            return CommandInfo(row: row)
        }
    }

    /// Ignores case, and does not allocate.
    package static func find(name: Bytes) -> CommandInfo? { name.count > 32 ? nil : index[slot(of: name, in: index)] }

    /// The error reply to a command that is not in the table. Clients recognize it by Redis' words at its start.
    package static func unknownCommandError(_ arguments: Arguments) -> String {
        let name = String(decoding: (arguments.first ?? .empty).prefix(128), as: UTF8.self)
        return "ERR unknown command '\(name)': ShardKV does not support it; docs/redis.md lists the commands"
    }

    /// A hash table with linear probing.
    private nonisolated(unsafe) static let index = {
        let index = UnsafeMutableBufferPointer<CommandInfo?>.allocate(capacity: slotCount)
        index.initialize(repeating: nil)
        for command in all { index[slot(of: Bytes(literal: command.row.pointee.name), in: index)] = command }
        return index
    }()
    private static var slotCount: Int { 1024 }

    private static func slot(of name: Bytes, in index: UnsafeMutableBufferPointer<CommandInfo?>) -> Int {
        var slot = name.reduce(0) { $0 &* 31 &+ Int($1 | 0x20) } & (slotCount - 1)
        while let command = index[slot], !name.spells(command.row.pointee.name) { slot = (slot + 1) % slotCount }
        return slot
    }

    private static func session(
        _ name: StaticString, _ arity: Int, _ command: SessionCommand, _ flags: CommandInfo.Flags = []
    ) -> Row {
        Row(name: name, arity: arity, keys: .none, flags: flags, session: command, body: nil)
    }

    private static func command(
        _ name: StaticString, _ arity: Int, _ flags: CommandInfo.Flags = [],
        keys: CommandInfo.Keys = .through(last: 1), session: SessionCommand? = nil, _ body: @escaping CommandInfo.Body
    ) -> Row {
        Row(name: name, arity: arity, keys: keys, flags: flags, session: session, body: body)
    }

    private static func rows(of group: CommandInfo.Group) -> [Row] {
        switch group {
        case .connection:
            [
                session("auth", -2, .auth),
                session("hello", -1, .hello),
                session("quit", -1, .quit),
                session("reset", 1, .reset),
                session("select", 2, .select),
                session("client", -2, .client),
                session("command", -1, .command),
                session("info", -1, .info),
                session("role", 1, .role),
                session("config", -2, .config),
                session("wait", 3, .wait),
                session("readonly", 1, .readonly),
                session("readwrite", 1, .readwrite),
            ]
        case .discovery:
            [session("sentinel", -2, .sentinel), session("cluster", -2, .cluster)]
        case .scans:
            [
                session("scan", -2, .scan, .noMulti),
                session("keys", 2, .keys, .noMulti),
                session("dbsize", 1, .dbsize, .noMulti),
                session("flushdb", -1, .flushdb, [.write, .noMulti]),
                session("flushall", -1, .flushall, [.write, .noMulti]),
            ]
        case .transactions:
            [
                session("multi", 1, .multi),
                session("exec", 1, .exec),
                session("discard", 1, .discard),
                session("unwatch", 1, .unwatch),
            ]
        case .messages:
            [
                session("subscribe", -2, .subscribe, .noMulti),
                session("unsubscribe", -1, .unsubscribe, .noMulti),
            ]
        default: []
        }
    }
}
