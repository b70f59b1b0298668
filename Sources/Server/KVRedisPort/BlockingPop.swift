internal import KVCore
internal import KVEventLoop
internal import KVRedis
internal import KVWire

/// Implements BLPOP. It tries to pop, watches an empty list for changes since that attempt, and then tries again.
struct BlockingPop {
    private let command: Command
    private let database: Database
    private let deadline: MonotonicTime
    private var client: Client { database.client }
    /// The ShardKV key under which the list is stored. It changes if the database becomes sharded.
    private var key: [UInt8] {
        RecordSpace.key.prefix(in: database.partition(slot: command.words[1].hashSlot)) + command.words[1]
    }

    /// The arguments are not validated here: the first attempt to pop reports any error in them.
    init(_ info: CommandInfo, _ arguments: Arguments, in database: Database) {
        command = Command(info, arguments)
        self.database = database
        let seconds = Double(arguments[arguments.count - 1].word) ?? 0
        deadline = seconds > 0 && seconds < 1e12 ? SteadyClock().now + UInt64((seconds * 1000).rounded(.up)) : .max
    }

    /// - Parameter hasWaited: whether the command has already blocked. If so, a key that is not a list causes no error,
    ///   and the wait continues, as in Redis.
    func attempt(hasWaited: Bool = false) {
        database.run([command], options: RunRequest(withVersion: true)) { response in
            response.value.withUnsafeBytes { reply in
                var reader = ReplyReader(reply)
                switch reader.next() {
                case .null: break
                case .error(let text) where hasWaited && text.starts(with: "WRONGTYPE".utf8): break
                default: return client.replies.append(reply)
                }
                wait(WatchRequest(key: key, after: response.version, withExisting: response.version.isNone))
            }
        }
    }

    private func wait(_ watch: WatchRequest) {
        let now = SteadyClock().now
        guard now < deadline else { return client.reply.nullArray() }
        var watch = watch
        watch.waitMilliseconds = Int(clamping: deadline.milliseconds(since: now))
        client.calls.send(watch, for: .waiting) { result in
            switch result {
            case .success(let answer) where !answer.beginAgain && answer.changes.allSatisfy(\.deleted):
                database.learnLayout {
                    key == watch.key ? wait(WatchRequest(key: key, cursor: answer.cursor)) : attempt(hasWaited: true)
                }
            case .failure(let error) where error.code != .unavailable:
                client.fail(ErrorReply(error, mayHaveWritten: false))
            default: attempt(hasWaited: true)
            }
        }
    }
}
