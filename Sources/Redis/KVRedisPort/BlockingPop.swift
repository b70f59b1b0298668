internal import KVCore
internal import KVMetadata
internal import KVRedisCommands
import KVRedisKeys
internal import KVWire
internal import Synchronization

/// Implements BLPOP. It tries to pop, watches an empty list for changes since that attempt, and then tries again. The
/// watchers of one list take turns, so a push wakes only one of them at each event loop.
final class BlockingPop {
    private let command: Command
    private let database: Database
    private let deadline: MonotonicTime
    private var client: Client { database.client }
    /// Whether the command has begun to wait. From then on, a key that is not a list causes no error, as in Redis.
    private var isBlocked = false
    /// The key of the list's feed. It changes if the database becomes sharded.
    private var key: [UInt8] {
        Feed(.pushes, in: database.partition(slot: command.words[1].hashSlot), name: command.words[1]).key
    }

    /// The arguments are not validated here: the first attempt to pop reports any error in them.
    init(_ info: CommandInfo, _ arguments: Arguments, in database: Database) {
        command = Command(info, arguments)
        self.database = database
        let seconds = Double(arguments[arguments.count - 1].word) ?? 0
        let now = database.client.port.host.now
        deadline = seconds > 0 && seconds < 1e12 ? now + UInt64((seconds * 1000).rounded(.up)) : .max
    }

    deinit { if isBlocked { client.port.statistics.blockedClients.subtract(1, ordering: .relaxed) } }

    func attempt() {
        // The node has stood still, and the caller may have given up.
        if isBlocked, client.port.host.now.milliseconds(since: deadline) > 1000 { return client.reply.nullArray() }
        database.run(EncodedCommands([command]), options: RunRequest(withVersion: true)) { [self] response in
            response.value.withUnsafeBytes { reply in
                var reader = ReplyReader(reply)
                switch reader.next() {
                case .null: break
                case .error(let text) where isBlocked && text.starts(with: "WRONGTYPE".utf8): break
                default: return client.relay(reply)
                }
                wait(WatchRequest(key: key, after: response.version, withExisting: response.version.isNone))
            }
        }
    }

    private func wait(_ watch: WatchRequest) {
        let now = client.port.host.now
        guard now < deadline else { return client.reply.nullArray() }
        if !exchange(&isBlocked, with: true) { client.port.statistics.blockedClients.add(1, ordering: .relaxed) }
        client.meter.isBlocked = true
        client.meter.showCurrent(of: client)
        client.listing.activity.withLock { $0.isBlocked = true }
        var watch = watch
        watch.waitMilliseconds = Int(clamping: deadline.milliseconds(since: now))
        client.calls.send(watch, for: .waiting) { [self] result in
            switch result {
            case .success(let answer) where !answer.beginAgain && answer.changes.isEmpty:
                database.learnLayout { [self] in
                    key == watch.key ? wait(WatchRequest(key: key, cursor: answer.cursor)) : attempt()
                }
            case .failure(let error) where error.code != .unavailable:
                client.fail(ErrorReply(error, mayHaveWritten: false))
            default: attempt()
            }
        }
    }
}
