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
    /// The pending calls of the current wait, by the index of their list.
    private var calls: [Int: UInt32] = [:]
    private var lists: ArraySlice<[UInt8]> { command.words.dropFirst().dropLast() }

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
        let now = client.port.host.now
        guard now < deadline else { return client.reply.nullArray() }
        if !exchange(&isBlocked, with: true) { client.port.statistics.blockedClients.add(1, ordering: .relaxed) }
        client.meter.isBlocked = true
        client.meter.showCurrent(of: client)
        client.listing.activity.withLock { $0.isBlocked = true }
        for (index, list) in lists.enumerated() {
            let partition =
                database.hasRunSharded ? database.partition(slot: list.hashSlot) : .init(whole: database.number)
            let key = Feed(.pushes, in: partition, name: list).key
            poll(WatchRequest(key: key, after: version, withExisting: version.isNone), ofList: index, now: now)
        }
    }

    private func poll(_ watch: WatchRequest, ofList index: Int, now: MonotonicTime) {
        guard now < deadline else { return endWait(then: client.reply.nullArray) }
        var watch = watch
        watch.waitMilliseconds = Int(clamping: deadline.milliseconds(since: now))
        send(watch, ofList: index) { [self, key = watch.key] result in
            switch result {
            case .success(let answer) where !answer.beginAgain && answer.changes.isEmpty:
                let next = WatchRequest(key: key, cursor: answer.cursor)
                if index == 0, !database.hasRunSharded { return checkLayout(before: next) }
                poll(next, ofList: index, now: client.port.host.now)
            case .failure(let error) where error.code != .unavailable:
                endWait { client.fail(ErrorReply(error, mayHaveWritten: false)) }
            default: endWait(then: attempt)
            }
        }
    }

    /// Sharding changes the keys of the lists, so their old feeds would stay silent. The next attempt learns of it.
    private func checkLayout(before watch: WatchRequest) {
        send(RunRequest(database: database.number, readOnly: true), ofList: 0) { [self] result in
            if case .failure(let error) = result, error.reason == .shardedDatabase { return endWait(then: attempt) }
            poll(watch, ofList: 0, now: client.port.host.now)
        }
    }

    private func send<Request: RequestMessage>(
        _ request: Request,
        ofList index: Int,
        _ completion: @escaping (Result<Request.Response, RPCError>) -> Void
    ) {
        calls[index] = client.calls.send(request, for: .waiting) { [self] result in
            calls[index] = nil
            completion(result)
        }
    }

    /// A cancelled watcher passes its turn on (F3).
    private func endWait(then next: () -> Void) {
        for call in calls.values.sorted() { client.calls.cancel(call) }
        calls = [:]
        next()
    }
}
