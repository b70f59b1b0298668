import KVCore

/// The commands that the client has got. Tells which of them a request belongs to: it may arrive after the reply.
struct CommandLog {
    private struct Command {
        let event: NodeEvent?
        let key: [UInt8]?
        /// The call ids of its writes so far.
        var calls: [CallID] = []
    }

    private var commands: [Command] = []

    /// The number of the command under way, counted from 1.
    var current: Int { commands.count }

    mutating func begin(_ line: [UInt8]) {
        let words = LineWords.split(line) ?? []
        let verb = String(decoding: words.first ?? [], as: UTF8.self)
        commands.append(Command(event: verb == "add" ? .set : NodeEvent(rawValue: verb), key: words.dropFirst().first))
    }

    /// - Returns: the number of a command with this method and key: the one that has made the call, or else the
    ///   last one. If there is none, that of the command under way.
    mutating func charge(_ event: NodeEvent, key: [UInt8], call: CallID) -> Int {
        let candidates = commands.indices.filter { commands[$0].event == event && commands[$0].key == key }
        if let index = candidates.first(where: { commands[$0].calls.contains(call) }) { return index + 1 }
        guard let index = candidates.last else { return current }
        if !call.isNone { commands[index].calls.append(call) }
        return index + 1
    }
}
