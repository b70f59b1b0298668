internal import KVCore
internal import KVRedisCommands
internal import Synchronization

/// The connections of one node's Redis port, for CLIENT LIST. Any thread may use it.
final class ClientList: Sendable {
    /// One connection. Only its own loop changes it.
    final class Entry: Sendable {
        struct Identity {
            /// The name of its token, or nil before it has presented one.
            var token: String?
            var name = ""
        }

        let number: UInt64
        let identity = Mutex(Identity())
        let address: String
        private let openedAt: StopwatchTime
        private let commandCount = Atomic(0)
        private let lastCommand = Atomic(Int.max)
        private let database = Atomic(0)
        /// The connection's age at its last reply.
        private let activeNanoseconds = Atomic<UInt64>(0)

        init(number: UInt64, address: String, now: StopwatchTime) {
            self.number = number
            self.address = address
            openedAt = now
        }

        func note(_ count: Int, last command: UInt16, database number: Int, at time: StopwatchTime) {
            commandCount.store(commandCount.load(ordering: .relaxed) + count, ordering: .relaxed)
            lastCommand.store(Int(command), ordering: .relaxed)
            database.store(number, ordering: .relaxed)
            activeNanoseconds.store(time.nanoseconds(since: openedAt), ordering: .relaxed)
        }

        func line(now: StopwatchTime) -> String {
            let identity = identity.withLock { $0 }
            let activeAt = openedAt.later(byNanoseconds: activeNanoseconds.load(ordering: .relaxed))
            let command = CommandTable.all.dropFirst(min(lastCommand.load(ordering: .relaxed), CommandTable.all.count))
                .first
            let user = identity.token.flatMap { $0.isEmpty ? nil : $0 } ?? "default"
            let fields = [
                "id=\(number)", "addr=\(address)", "name=\(identity.name)",
                "age=\(now.nanoseconds(since: openedAt) / 1_000_000_000)",
                "idle=\(now.nanoseconds(since: activeAt) / 1_000_000_000)", "flags=N",
                "db=\(database.load(ordering: .relaxed))", "cmd=\(command?.name ?? "NULL")", "user=\(user)",
                "tot-cmds=\(commandCount.load(ordering: .relaxed))",
            ]
            return fields.joined(separator: " ") + "\n"
        }
    }

    /// Enough for over 10,000 connections.
    static var maxReplyBytes: Int { 2 << 20 }

    private let entries = Mutex<[UInt64: Entry]>([:])

    var count: Int { entries.withLock { $0.count } }

    func add(_ entry: Entry) { entries.withLock { $0[entry.number] = entry } }
    func remove(_ entry: Entry) { entries.withLock { $0[entry.number] = nil } }

    /// The connections that have presented a token of this name, oldest first.
    func entries(ofToken name: String) -> [Entry] {
        entries.withLock { Array($0.values) }.filter { $0.identity.withLock { $0.token == name } }
            .sorted { $0.number < $1.number }
    }
}
