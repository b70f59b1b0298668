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
            var libraryName = ""
            var libraryVersion = ""
        }

        /// What the connection is doing. Data commands do not update it, so its sizes may be some seconds old.
        struct Activity {
            var channelCount = 0
            var patternCount = 0
            /// Nil outside MULTI.
            var queuedCount: Int?
            var isBlocked = false
            var resp3 = false
            var inputBytes = 0
            var argumentBytes = 0
            var transactionBytes = 0
            var outputBytes = 0
            var totalBytes = 0

            fileprivate var flags: String {
                let flags = (channelCount + patternCount > 0 ? "P" : "") + (queuedCount == nil ? "" : "x")
                return isBlocked ? flags + "b" : flags.isEmpty ? "N" : flags
            }
        }

        let number: UInt64
        let identity = Mutex(Identity())
        let activity = Mutex(Activity())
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

        var hasRunCommand: Bool { commandCount.load(ordering: .relaxed) > 0 }

        func note(_ count: Int, last command: UInt16, database number: Int, at time: StopwatchTime) {
            commandCount.store(commandCount.load(ordering: .relaxed) + count, ordering: .relaxed)
            lastCommand.store(Int(command), ordering: .relaxed)
            database.store(number, ordering: .relaxed)
            activeNanoseconds.store(time.nanoseconds(since: openedAt), ordering: .relaxed)
        }

        func line(now: StopwatchTime) -> String {
            let identity = identity.withLock { $0 }
            let activity = activity.withLock { $0 }
            let activeAt = openedAt.later(byNanoseconds: activeNanoseconds.load(ordering: .relaxed))
            let command = CommandTable.all.dropFirst(min(lastCommand.load(ordering: .relaxed), CommandTable.all.count))
                .first
            let user = identity.token.flatMap { $0.isEmpty ? nil : $0 } ?? "default"
            let fields = [
                "id=\(number)", "addr=\(address)", "name=\(identity.name)",
                "age=\(now.nanoseconds(since: openedAt) / 1_000_000_000)",
                "idle=\(now.nanoseconds(since: activeAt) / 1_000_000_000)", "flags=\(activity.flags)",
                "db=\(database.load(ordering: .relaxed))", "sub=\(activity.channelCount)",
                "psub=\(activity.patternCount)", "ssub=0", "multi=\(activity.queuedCount ?? -1)",
                "qbuf=\(activity.inputBytes)", "qbuf-free=0", "argv-mem=\(activity.argumentBytes)",
                "multi-mem=\(activity.transactionBytes)", "obl=0", "oll=0", "omem=\(activity.outputBytes)",
                "tot-mem=\(activity.totalBytes)", "events=r", "cmd=\(command?.name ?? "NULL")", "user=\(user)",
                "redir=-1", "resp=\(activity.resp3 ? 3 : 2)", "lib-name=\(identity.libraryName)",
                "lib-ver=\(identity.libraryVersion)",
                "tot-cmds=\(commandCount.load(ordering: .relaxed))",
            ]
            return fields.joined(separator: " ") + "\n"
        }
    }

    /// Enough for over 10,000 connections.
    static var maxReplyBytes: Int { 4 << 20 }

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
