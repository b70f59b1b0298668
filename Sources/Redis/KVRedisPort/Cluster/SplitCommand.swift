internal import KVRedisCommands
internal import KVServerProtocol
internal import KVWire

/// An MGET, DEL, UNLINK or EXISTS whose keys may be in several partitions. The keys of each partition get a command of
/// their own, and the replies are merged. After a failure, no further partition is asked.
final class SplitCommand: SlotRuns {
    enum Merge {
        /// Replies with the values, in the order of the keys.
        case values
        /// Passes the sum of the integer replies on.
        case sum(then: (Int) -> Void)
    }

    /// Other nodes may send the values of all Runs at once, so this bounds their memory. Integers take none.
    private static var maxValueRunsUnderWay: Int { 32 }

    private let database: Database
    private let client: Client
    private let info: CommandInfo
    private let merge: Merge
    private let maxRunsUnderWay: Int
    /// The command's name and then its keys, as RESP bulk strings, and the offset after each.
    private let words: OutputBuffer
    private var wordEnds: [Int] = []
    private var groups = SlotGroups(expectedCount: 0)
    private var isSharded = false
    private let request = LocalRun(capacity: 64)
    private let command = OutputBuffer(capacity: OutputBuffer.sessionBytes)
    private var sentCount = 0
    private var underWayCount = 0
    private var failure: ErrorReply?
    /// The values in the order of their arrival, and the place of each key's value among them.
    private let values = OutputBuffer(capacity: OutputBuffer.sessionBytes)
    private var places: [Range<Int>] = []
    private var total = 0

    /// - Parameter arguments: the command's name, and at least one key.
    static func begin(_ info: CommandInfo, _ arguments: Arguments, in database: Database, _ merge: Merge) {
        let command = SplitCommand(info, arguments, in: database, merge)
        command.group(arguments.dropFirst())
        database.client.slotRuns = command
    }

    private init(_ info: CommandInfo, _ arguments: Arguments, in database: Database, _ merge: Merge) {
        self.database = database
        client = database.client
        self.info = info
        self.merge = merge
        if case .values = merge {
            maxRunsUnderWay = Self.maxValueRunsUnderWay
            places = Array(repeating: 0..<0, count: arguments.count - 1)
        } else {
            maxRunsUnderWay = Pipeline.maxCommands
        }
        words = OutputBuffer(capacity: arguments.reduce(32) { $0 + 16 + $1.count })
        wordEnds.reserveCapacity(arguments.count)
        let writer = ReplyWriter(words, resp3: false)
        for word in arguments {
            writer.bulk(word)
            wordEnds.append(words.count)
        }
    }

    private func group(_ keys: some Collection<Bytes>) {
        isSharded = database.isSharded
        groups = SlotGroups(expectedCount: keys.count)
        sentCount = 0
        let number = database.number
        for key in keys {
            groups.add(to: isSharded ? RedisPartition(sharded: number, slot: HashSlot.of(key: key)).number : 0)
        }
    }

    private func encodedKey(_ index: Int) -> Bytes { words.bytes.part(wordEnds[index]..<wordEnds[index + 1]) }

    // MARK: Sending

    var hasReady: Bool { sentCount < groups.count && underWayCount < maxRunsUnderWay && failure == nil }

    func prepare() -> (run: LocalRun, group: Int)? {
        guard hasReady else { return nil }
        var wordCount = 1
        groups.forEach(of: sentCount) { _ in wordCount += 1 }
        command.clear()
        ReplyWriter(command, resp3: false).array(wordCount)
        command.append(words.bytes.part(0..<wordEnds[0]))
        groups.forEach(of: sentCount) { command.append(encodedKey($0)) }
        let partition = groups.partition(of: sentCount)
        request.end()
        request.begin(database: database.number, partition: partition, resp3: client.resp3, readOnly: !info.writes)
        request.borrow(command.bytes)
        // The size tells the node's `SlotTracker` that the command stands alone.
        request.makeAtomic(transactionSizes: isSharded ? [] : [1])
        return (request, sentCount)
    }

    func markTaken() {
        sentCount += 1
        underWayCount += 1
        request.end()
    }

    // MARK: Responses

    func complete(_ group: Int, with replies: RunReplies) {
        if !info.writes, isSharded, client.collectedBytes > 2 * client.limit.bytes { failure = failure ?? .longReply }
        var reader = ReplyReader(replies.bytes)
        switch reader.next() {
        case .error(let text): failure = failure ?? ErrorReply(text.text)
        case .integer(let count):
            total += count
            if info.writes { database.noteDeletion() }
        case .array where failure == nil && !places.isEmpty:
            groups.forEach(of: group) { index in
                let start = values.count
                values.append(reader.skip() ?? ErrorReply.malformedReply)
                places[index] = start..<values.count
            }
            client.collectedBytes += replies.bytes.count
        default: failure = failure ?? .malformed
        }
        endRun()
    }

    func fail(_ group: Int, with error: RPCError) {
        if error.reason == .shardedDatabase, !isSharded {
            client.port.layouts.markSharded(database.number)
            self.group(decodedKeys)
        } else {
            let reply = ErrorReply(error, mayHaveWritten: info.writes)
            failure = reply.isInDoubt ? reply : failure ?? reply
        }
        endRun()
    }

    private var decodedKeys: [Bytes] {
        var reader = ReplyReader(words.bytes)
        _ = reader.skip()
        var keys: [Bytes] = []
        while case .bulk(let key) = reader.next() { keys.append(key) }
        return keys
    }

    private func endRun() {
        underWayCount -= 1
        guard underWayCount == 0, !hasReady else { return }
        client.slotRuns = nil
        if let failure { return database.fail(failure) }
        switch merge {
        case .sum(let next): next(total)
        case .values:
            client.reply.array(places.count)
            _ = client.replies.reserve(values.count)
            for place in places { client.replies.append(values.bytes.part(place)) }
        }
    }
}
