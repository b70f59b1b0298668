internal import KVRedisCommands

/// The commands of a Run, as RESP. Many small commands take a sixth of the memory that they would as `Command`s.
struct EncodedCommands {
    private(set) var bytes: [UInt8] = []
    private(set) var count = 0
    private(set) var writes = false
    private(set) var hasScripts = false

    init(_ commands: [Command] = []) { for command in commands { append(command) } }

    mutating func append(_ command: Command) {
        bytes += Command.encode(command.words)
        count += 1
        writes = writes || command.info.writes
        hasScripts = hasScripts || command.info.group == .scripts
    }

    var slots: Slots {
        var slots = Slots.none
        forEach { slots = slots.union(Slots(of: $0, $1)) }
        return slots
    }

    var decoded: [Command] {
        var commands: [Command] = []
        forEach { commands.append(Command($0, $1)) }
        return commands
    }

    func forEach(_ body: (CommandInfo, Arguments) -> Void) {
        let parser = CommandParser()
        bytes.withUnsafeBytes { bytes in
            var rest = bytes
            while case .complete(let arguments, let length) = parser.parse(rest) {
                body(CommandTable.find(name: arguments[0])!, arguments)
                rest = rest.part(length..<rest.count)
            }
        }
    }
}
