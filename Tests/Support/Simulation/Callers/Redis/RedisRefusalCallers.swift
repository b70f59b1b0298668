internal import KVCore
internal import KVHistory
internal import KVShardMap

/// Callers of one Redis database with slack, whose commands mostly change nothing: they are refused a lock or a
/// counter, or renew a session whose TTL remains (S6). Results refer to their long values (S5).
final class RedisRefusalCallers {
    static let database = 10
    static let slackMilliseconds = 700
    private static let session = (1...80).map { "\($0 * 37)" }.joined(separator: ",")
    private static let setLastingValue = "SET lasting \(session) NX GET"

    private let clients: RedisClients
    /// The greatest value of the counter, and the newest view, that any reply has shown.
    private var greatestCount = 0
    private var newestView: UInt64 = 0
    private var ownerCount = 0
    /// The owners that were refused the lock, and those that were seen to hold it.
    private var refused: Set<String> = []
    private var holders: Set<String> = []
    /// For how long the answered renewals keep the session alive.
    private var promise: Span?

    private var cluster: SimulatedCluster { clients.cluster }
    private var shard: Int { cluster.shard(of: Array("{db\(Self.database)}".utf8)) }
    private var life: Int { Int(clients.scenario.leaseMilliseconds) * 3 }

    init(_ clients: RedisClients) { self.clients = clients }

    var rounds: [(String, Steps.Round)] {
        (1...6).map { ("redisRefusals", makeCaller(isAlwaysRefused: $0 > 4)) }
    }

    /// - Parameter isAlwaysRefused: such a caller waits for no commit, so it still calls a primary that is cut off.
    private func makeCaller(isAlwaysRefused: Bool) -> Steps.Round {
        let pool = clients.makePool(database: Self.database)
        return { [self] done in
            clients.count(.redis)
            let connection = pool()
            connection.ownReads = (shard, { [unowned self] in checkOwnRead($0, hadLease: $1) })
            if isAlwaysRefused { return overwriteLastingValue(on: connection, done) }
            switch clients.random.number(1...10) {
            case 1...3: increment(on: connection, done)
            case 4...6: overwriteCounter(on: connection, done)
            case 7...8: lock(on: connection, done)
            default: renew(on: connection, done)
            }
        }
    }

    /// Runs commands in a transaction, and calls `check` with their replies if it has succeeded.
    private func run(
        _ commands: [String],
        on connection: RedisConnection,
        _ done: @escaping () -> Void,
        check: @escaping ([RedisReply]) -> Void
    ) {
        connection.send([["MULTI"]] + commands.map(\.asCommand) + [["EXEC"]]) { [clients] replies in
            defer { done() }
            let last = replies[replies.count - 1]
            if last.isInDoubt || last.isRefusal { return }
            guard last.elements.count == commands.count else { return clients.fail("\(commands) give \(last)") }
            check(last.elements)
        }
    }

    /// A reply without an entry is a read, of the records whose versions it shows. A stale or undone one would reach a
    /// caller only if faults came at the right moments, so this checks it when the node sends it.
    private func checkOwnRead(_ replies: String, hadLease: Bool) {
        guard let checkers = cluster.checkers else { return }
        if !hadLease { checkers.verdict.report(.staleLease, "a node answers without an entry, and without a lease") }
        for version in replies.split(separator: "\r\n").compactMap({ UInt64($0) }) {
            for key in ["count", "session"] {
                checkers[shard].noteRead(of: Array("{db\(Self.database)}:\(key)".utf8), at: Version(rawValue: version))
            }
        }
    }

    private func doubt(_ text: String) { clients.doubt(text, since: 0) }

    private static func view(ofVersion reply: RedisReply) -> UInt64 {
        Version(rawValue: reply.text.flatMap { UInt64($0) } ?? 0).view
    }

    // MARK: A value that never changes

    private func overwriteLastingValue(on connection: RedisConnection, _ done: @escaping () -> Void) {
        run([Self.setLastingValue], on: connection, done) { [self] in check(lastingValue: $0[0]) }
    }

    private func check(lastingValue reply: RedisReply) {
        if ![.null, .text(Self.session)].contains(reply) { clients.fail("a long value is \(reply)") }
    }

    // MARK: A counter

    private func increment(on connection: RedisConnection, _ done: @escaping () -> Void) {
        let commands = ["INCR count", "KEYVERSION count", Self.setLastingValue]
        run(commands, on: connection, done) { [self, before = greatestCount] replies in
            check(lastingValue: replies[2])
            guard case .integer(let sum) = replies[0] else { return clients.fail("INCR gives \(replies[0])") }
            note(count: sum, isAtLeast: before + 1)
            newestView = max(newestView, Self.view(ofVersion: replies[1]))
        }
    }

    private func overwriteCounter(on connection: RedisConnection, _ done: @escaping () -> Void) {
        run(["SET count 0 NX GET", "KEYVERSION count"], on: connection, done) {
            [self, before = greatestCount] replies in
            note(count: replies[0].text.flatMap { Int($0) } ?? 0, isAtLeast: before)
        }
    }

    private func note(count: Int, isAtLeast least: Int) {
        if count < least { doubt("a counter that refusals have shown is \(count), and not at least \(least)") }
        greatestCount = max(greatestCount, count)
    }

    // MARK: A lock

    private func lock(on connection: RedisConnection, _ done: @escaping () -> Void) {
        if clients.random.chance(0.3) {
            return run(["GETDEL lock"], on: connection, done) { [self] in note(holder: $0[0].text) }
        }
        ownerCount += 1
        let owner = "owner\(ownerCount)"
        run(["SET lock \(owner) NX GET"], on: connection, done) { [self] replies in
            if replies[0] != .null { refused.insert(owner) }
            if holders.contains(owner) { note(holder: owner) }
            note(holder: replies[0].text)
        }
    }

    private func note(holder: String?) {
        guard let holder else { return }
        holders.insert(holder)
        if refused.contains(holder) { doubt("\(holder) has held a lock that it was refused") }
    }

    // MARK: A session

    private func renew(on connection: RedisConnection, _ done: @escaping () -> Void) {
        let ttl = clients.random.chance(0.1) ? 3 * life : life
        let commands = [
            "GETEX session PX \(ttl)", "PTTL session", "KEYVERSION session",
            "SET session \(Self.session) NX PX \(life)",
        ]
        let (begin, view, promised) = (cluster.instant(), newestView, promise)
        run(commands, on: connection, done) { [self] replies in
            guard case .integer(let remaining) = replies[1], replies[0] != .null else {
                guard let promised, cluster.instant() < promised.end else { return }
                return clients.doubt("a session with slack has ended early", since: 0, needsDeadlines: true)
            }
            if replies[0] != .text(Self.session) { clients.fail("a session is \(replies[0])") }
            if !(ttl...ttl + Self.slackMilliseconds ~= remaining) {
                clients.fail("a renewal for \(ttl) ms with slack leaves \(remaining) ms")
            }
            // The deadlines of an earlier view may differ between the replicas in either direction.
            if Self.view(ofVersion: replies[2]) < view { doubt("a renewal relies on a deadline of an earlier view") }
            // Clocks drift by 4 % of the longest life, and count whole milliseconds.
            let end = begin + UInt64(max(0, life * 1000 - (3 * life + Self.slackMilliseconds) * 40 - 5000))
            if end > promise?.end ?? 0 { promise = Span(begin, end) }
        }
    }
}
