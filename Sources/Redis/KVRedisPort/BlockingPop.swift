internal import KVCore
internal import KVMetadata
internal import KVRedisCommands
import KVRedisKeys
internal import KVWire
internal import Synchronization

/// Implements BLPOP. It tries to pop, watches the empty lists for changes since that attempt, and then tries again. The
/// watchers of one list take turns, so a push wakes only one of them at each event loop.
final class BlockingPop {
    private let command: Command
    private let database: Database
    private let deadline: MonotonicTime
    private var client: Client { database.client }
    /// Whether the command has begun to wait. From then on, a key that is not a list causes no error, as in Redis.
    private var isBlocked = false
    /// The calls of the current wait, one for each list.
    private var calls: [UInt32] = []
    private var lists: ArraySlice<[UInt8]> { command.words.dropFirst().dropLast() }
    /// The keys of the lists' feeds. They change if the database becomes sharded.
    private var feedKeys: [[UInt8]] {
        lists.map { Feed(.pushes, in: database.partition(slot: $0.hashSlot), name: $0).key }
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
        pop(command) { [self] version, hasOtherType in
            if hasOtherType, lists.count > 1 { popEach(of: lists, since: version) } else { wait(since: version) }
        }
    }

    /// Tries the lists one by one, so that a key which has got another type does not hide the ones after it.
    private func popEach(of rest: ArraySlice<[UInt8]>, since version: Version) {
        guard let list = rest.first else { return wait(since: version) }
        pop(Command("blpop", [list, Array("0".utf8)])) { [self] _, _ in popEach(of: rest.dropFirst(), since: version) }
    }

    /// Replies with an item or an error, or else calls `ifEmpty` with the shard's version.
    private func pop(_ command: Command, ifEmpty: @escaping (Version, _ hasOtherType: Bool) -> Void) {
        database.run(EncodedCommands([command]), options: RunRequest(withVersion: true)) { [self] response in
            response.value.withUnsafeBytes { reply in
                var reader = ReplyReader(reply)
                switch reader.next() {
                case .null: ifEmpty(response.version, false)
                case .error(let text) where isBlocked && text.starts(with: "WRONGTYPE".utf8):
                    ifEmpty(response.version, true)
                default: client.relay(reply)
                }
            }
        }
    }

    private func wait(since version: Version) {
        wait(feedKeys.map { WatchRequest(key: $0, after: version, withExisting: version.isNone) })
    }

    private func wait(_ watches: [WatchRequest]) {
        let now = client.port.host.now
        guard now < deadline else { return client.reply.nullArray() }
        if !exchange(&isBlocked, with: true) { client.port.statistics.blockedClients.add(1, ordering: .relaxed) }
        client.meter.isBlocked = true
        client.meter.showCurrent(of: client)
        client.listing.activity.withLock { $0.isBlocked = true }
        calls = watches.indices.map { index in
            var watch = watches[index]
            watch.waitMilliseconds = Int(clamping: deadline.milliseconds(since: now))
            return client.calls.send(watch, for: .waiting) { [self] in endWait(watches, by: $0, ofList: index) }
        }
    }

    /// The first answer ends the whole wait. A cancelled watcher passes its turn on (F3).
    private func endWait(_ watches: [WatchRequest], by result: Result<WatchResponse, RPCError>, ofList index: Int) {
        calls.remove(at: index)
        for call in calls { client.calls.cancel(call) }
        switch result {
        case .success(let answer) where !answer.beginAgain && answer.changes.isEmpty:
            var next = watches
            next[index] = WatchRequest(key: watches[index].key, cursor: answer.cursor)
            database.learnLayout { [self] in feedKeys == next.map(\.key) ? wait(next) : attempt() }
        case .failure(let error) where error.code != .unavailable:
            client.fail(ErrorReply(error, mayHaveWritten: false))
        default: attempt()
        }
    }
}
