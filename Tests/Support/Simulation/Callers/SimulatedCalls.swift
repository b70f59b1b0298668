internal import KVClient
internal import KVCore
internal import KVHistory
internal import KVNode
import KVReplica
internal import KVShardMap
internal import KVWire

extension Scenario {
    /// What a history does beside Gets, Sets and Deletes.
    package enum Work: Sendable, CaseIterable {
        case counter, transactions, oldValues, sessions, lock, scan, watch
    }

    /// Draws from a stream of its own, so that the rest of a seed's scenario does not depend on it.
    mutating func drawWork() {
        var random = SeededRandom.stream(11, of: seed)
        hashTags = random.chance(0.5)
        if random.chance(0.35) { work = Work.allCases.filter { _ in random.chance(0.5) } }
        if hasDisks, !work.contains(.transactions), random.chance(0.4) { work.append(.transactions) }
        usesRedis = hashTags && random.chance(0.4)
        // Most histories have these, and most of those at a slower pace, which costs less.
        if random.chance(0.75) { workPauseMilliseconds = 700 }
        for kind in [Work.counter, .lock, .watch] where random.chance(0.5) && !work.contains(kind) { work.append(kind) }
        if random.chance(0.42) { usesRedis = true }
        let drawn = work
        work = Work.allCases.filter { has("\($0)", if: drawn.contains($0)) }
        usesRedis = has("redis", if: usesRedis)
        hashTags = usesRedis || has("hashTags", if: hashTags)
        loadEndsWithFaults = work.contains(.watch) && has("quietEnd", chance: 0.5)
    }

    /// A key of the load.
    func key(_ number: Int) -> [UInt8] { Array("\(usesRedis ? "{db0}:" : "")k\(number)".utf8) }
}

/// Callers of counters, transactions, sessions, locks and scans. They know no shards, and ask any node. In a
/// history with replicating clients, half of their writes use such a client instead.
final class SimulatedCalls {
    private enum End {
        case done(MutationResponse)
        case unknown
        /// It certainly did not happen.
        case failed
        /// A step has stopped the transaction, so none of it happened.
        case refused(RefusedStep)
    }

    /// It outlasts the days that a history may skip.
    private static let longLife: Int64 = 1_000_000_000
    static let valueWithUsedID = Array("a write with a used id".utf8)
    private static let counterKey = Array("{n}counter".utf8)

    private let scenario: Scenario
    private let cluster: SimulatedCluster
    let watchers: [SimulatedWatcher]
    private let redis: RedisCallers?
    private lazy var replicating: LibraryClient = cluster.steps.prepare("replicating") {
        LibraryClient("caller", cluster: cluster, map: cluster.map ?? scenario.lastMap, replicatesWrites: true)
    }
    private var isStopped = false
    private var underWay = 0
    private var usedNumbers: Set<Int> = []
    private var history = CallHistory()
    /// Those of old values and value conditions, for the checker of Sets.
    private var operations: [Operation] = []
    private var sessionDoubts: [CallHistory.Doubt] = []
    private var lastSeen: [UInt8] = []
    private var counter: Int64 = 0
    /// The session that several callers renew with slack, and the answered Touch that promises it the longest life.
    private var sliding: (key: [UInt8], promise: Span?)?
    /// The keys that a scan must show, and when their Sets began.
    private var lastingKeys: [(key: [UInt8], begin: UInt64)] = []

    init(_ scenario: Scenario, _ cluster: SimulatedCluster) {
        self.scenario = scenario
        self.cluster = cluster
        history.counterKey = Self.counterKey
        redis = scenario.usesRedis ? cluster.steps.prepare("redis") { RedisCallers(scenario, cluster) } : nil
        watchers = scenario.work.contains(.watch) ? [SimulatedWatcher(scenario, cluster)] : []
    }

    /// The stream of the current round.
    private var random: SeededRandom {
        get { cluster.random }
        set { cluster.random = newValue }
    }

    func start() {
        for watcher in watchers { watcher.poll() }
        if let redis {
            for (kind, round) in redis.rounds { loop(kind, round) }
            for _ in 1...2 {
                let (reader, swapper) = (redis.clients.makePool(database: 0), redis.clients.makePool(database: 0))
                loop("redisReader") { self.read(on: reader(), $0) }
                loop("redisSwapper") { self.swap(on: swapper(), $0) }
            }
        }
        loop("reuser", pause: 3000, reuseID)
        // The sessions of a population would make each list expensive.
        if scenario.population == nil, scenario.work.contains(.watch) || scenario.work.contains(.scan) {
            loop("lister", pause: 1000, list)
        }
        for work in scenario.work {
            switch work {
            case .counter:
                for _ in 1...2 { loop("counter") { self.increment(by: Int64(self.random.number(1...9)), $0) } }
                loop("nearLimit") { done in self.incrementNearLimit { self.cluster.after(1000, done) } }
            case .transactions:
                loop("bank", transfer)
                loop("bank") { self.random.chance(0.3) ? self.audit($0) : self.transfer($0) }
                guard let pool = redis?.clients.makePool(database: 0) else { break }
                loop("redisBank") {
                    self.random.chance(0.4) ? self.audit(on: pool(), $0) : self.transfer(on: pool(), $0)
                }
            case .oldValues: for _ in 1...2 { loop("swapper", swap) }
            case .sessions:
                loop("session", session)
                for _ in 1...3 { loop("slider", slide) }
            case .lock: for _ in 1...4 { loop("lock", pause: 300) { self.lock(ticket: 0, $0) } }
            case .scan: loop("scanner", scan)
            case .watch: break
            }
        }
    }

    /// Lets the calls end that are under way. The watchers go on.
    func stop() {
        isStopped = true
        _ = cluster.run(atMost: 10_000) { underWay == 0 }
    }

    /// All is well again. Reads the sums, and compares the watchers' copies with the store.
    /// - Returns: what is wrong.
    func finish(_ map: ShardMap) -> [String] {
        if scenario.work.contains(.counter) { increment(by: 0) {} }
        if scenario.work.contains(.transactions) { audit {} }
        stop()
        redis?.waitForReplies()
        return watchers.flatMap { $0.finish(map) }
    }

    var redisClients: RedisClients? { redis?.clients }

    /// Call it when the history is over.
    func forget() { redis?.clients.forget() }

    /// - Parameter keepsDeadlines: no value may expire early.
    func violations(losses: [Loss], keepsDeadlines: Bool) -> [String] {
        var history = history
        history.keepsDeadlines = keepsDeadlines
        history.doubts += redis?.clients.doubts ?? []
        if keepsDeadlines { history.doubts += sessionDoubts + (redis?.clients.deadlineDoubts ?? []) }
        return history.violations(losses: losses)
    }

    /// What the checker of Sets can check, beside these operations of the load.
    func operations(beside load: [Operation], losses: [Loss], keepsDeadlines: Bool) -> [Operation] {
        // A call that meets a loss may be executed twice, and tells only what its second execution found.
        let own = operations.map { operation in
            var operation = operation
            // A Touch may have given the value a deadline.
            if !keepsDeadlines, operation.isWrite { operation.ttlMilliseconds = UInt64(Self.longLife) }
            guard case .write(let value, _) = operation.action,
                losses.contains(where: { $0.repeatsCalls && $0.overlaps(operation.span) })
            else { return operation }
            operation.action = .write(value, .none)
            if operation.outcome == .failed { operation.outcome = .unknown }
            return operation
        }
        return own + watchers.flatMap { $0.reads(of: load, losses: losses) }
    }

    /// - Parameter pause: the longest time before each round, in milliseconds, or nil for that of the scenario.
    private func loop(_ kind: String, pause: Int? = nil, _ work: @escaping Steps.Round) {
        let longest = pause ?? scenario.workPauseMilliseconds
        let draw = { [self] in scenario.rest(after: cluster.steps.elapsed) + UInt64(random.number(0...longest)) }
        cluster.steps.addCaller(kind, pause: draw) { [self] done in if !isStopped { work(done) } }
    }

    /// The name does not depend on how many calls came before, and so a key's shard does not either.
    private func newName(_ kind: String) -> [UInt8] {
        var number = random.number(1...99_999)
        while !usedNumbers.insert(number).inserted { number += 1 }
        return Array("\(kind)\(number)".utf8)
    }

    /// Most are so long that results refer to them, and do not copy them.
    private func newSession() -> [UInt8] {
        newName(random.chance(0.25) ? "s" : "a session that is long enough, number ")
    }

    // MARK: The work

    private func increment(by amount: Int64, _ done: @escaping () -> Void) {
        let limit = random.chance(0.3) ? counter + Int64(random.number(0...9)) : nil
        func ended(_ end: End, _ span: Span) {
            defer { done() }
            var outcome = CallHistory.Increment.Outcome.unknown
            switch end {
            case .failed: return
            case .unknown: break
            case .refused(let step):
                counter = (step.counter ?? 0) - amount
                outcome = .refused(counter: counter)
            case .done(let response):
                counter = (response.results.last ?? response).counter
                outcome =
                    response.isConditionFailed
                    ? .refused(counter: counter) : .added(counter: counter, version: response.version.rawValue)
            }
            history.increments.append(.init(amount: amount, limit: limit, outcome, span))
        }
        func add(_ amount: Int64, limit: Int64?) -> IncrementRequest {
            IncrementRequest(key: Self.counterKey, amount: amount, limit: limit, zeroAllowed: true)
        }
        guard limit != nil, amount % 2 == 1 else { return write(add(amount, limit: limit), ended) }
        // This transaction adds first, and looks at the limit afterwards. It is all or nothing, so it means the same.
        let steps = [add(amount, limit: nil), add(0, limit: limit)]
        write(TransactRequest(then: steps.map { .init(request: .increment($0)) }), ended)
    }

    /// A new counter begins near an end of its 64 bits. It must reach that end, and refuse to pass it.
    private func incrementNearLimit(_ done: @escaping () -> Void) {
        let key = newName("counter")
        let sign: Int64 = random.chance(0.5) ? 1 : -1
        let start = (sign > 0 ? Int64.max : .min) - sign * Int64(random.number(0...3))
        let amount = sign * Int64(random.number(1...3))
        let (sum, overflows) = start.addingReportingOverflow(amount)
        write(SetRequest(key: key, value: Array("\(start)".utf8))) { [self] end, span in
            guard case .done = end, !isStopped else { return done() }
            send(IncrementRequest(key: key, amount: amount), timeoutMilliseconds: 1000) { [self] result in
                defer { done() }
                switch result {
                case .success(let response): if !overflows, response.counter == sum { return }
                case .failure(let error): if overflows || error.code != .outOfRange { return }
                }
                history.doubts.append(
                    .init("\(start) + \(amount) gives \(result)", Span(span.begin, cluster.instant()))
                )
            }
        }
    }

    /// Moves an amount between two of the accounts. Some debits, which come after their credit, allow no overdraft.
    private func transfer(_ done: @escaping () -> Void) {
        let keys = accounts.shuffled(using: &random).prefix(2)
        let amount = Int64(random.number(1...1000))
        let credit = IncrementRequest(key: keys[0], amount: amount)
        let debit = IncrementRequest(key: keys[1], amount: -amount, limit: amount % 4 == 0 ? 0 : nil)
        let moves = [credit, debit].map { TransactRequest.Operation(request: .increment($0)) }
        let request = TransactRequest(checks: [.init(key: keys[0], condition: .present)], then: moves, otherwise: moves)
        write(request) { [self] end, _ in
            defer { done() }
            guard case .done(let response) = end, response.results[0].wasFound == response.isConditionFailed else {
                return
            }
            history.doubts.append(.init("a transaction's check and its first operation disagree", Span(0, 0)))
        }
    }

    /// Reads all accounts in one transaction. Their sum is 0.
    private func audit(_ done: @escaping () -> Void) {
        let reads = accounts.map { TransactRequest.Operation(request: .get(GetRequest(key: $0))) }
        write(TransactRequest(then: reads)) { [self] end, _ in
            if case .done(let response) = end {
                check(response.results.map { String(decoding: $0.value, as: UTF8.self) })
            }
            done()
        }
    }

    private func check(_ balances: [String]) {
        if balances.reduce(0, { $0 + (Int64($1) ?? 0) }) == 0 { return }
        let text = "a transaction is not whole: the accounts are \(balances)"
        history.doubts.append(.init(text, Span(0, cluster.instant()), needsOlderRecords: true))
    }

    // MARK: The same keys at the Redis port

    private func transfer(on connection: RedisConnection, _ done: @escaping () -> Void) {
        let (keys, amount) = (accounts.shuffled(using: &random).prefix(2), random.number(1...1000))
        let moves = zip(keys, [amount, -amount]).map { ["INCRBY", Self.redisKey($0), "\($1)"] }
        connection.send([["MULTI"]] + moves + [["EXEC"]]) { _ in done() }
    }

    private func audit(on connection: RedisConnection, _ done: @escaping () -> Void) {
        connection.send([["MGET"] + accounts.map(Self.redisKey)]) { [self] replies in
            check(replies[0].elements.map { $0.text ?? "" })
            done()
        }
    }

    /// Reads up to three keys of the load in a pipeline, which becomes a read-only Run (S6).
    private func read(on connection: RedisConnection, _ done: @escaping () -> Void) {
        let keys = (1...random.number(1...3)).map { _ in scenario.key(scenario.load.contents.key(&random)) }
        let begin = cluster.instant()
        connection.send(keys.map { ["GET", Self.redisKey($0)] }) { [self] replies in
            for (key, reply) in zip(keys, replies) { record(reply, toGetOf: key, since: begin) }
            done()
        }
    }

    /// Returns whether the GET has succeeded.
    @discardableResult
    private func record(_ reply: RedisReply, toGetOf key: [UInt8], since begin: UInt64) -> Bool {
        if reply.isRefusal || reply == .lost { return false }
        if reply.text == nil, reply != .null { redis?.clients.fail("a GET gives \(reply)") }
        let read = Operation.Action.read(reply.text.map { Contents.summary(of: Array($0.utf8)) })
        operations.append(Operation(client: "redis", key: key, action: read, span: Span(begin, cluster.instant())))
        return true
    }

    /// WATCH and GET, then MULTI, SET and EXEC.
    private func swap(on connection: RedisConnection, _ done: @escaping () -> Void) {
        let (key, value, begin) = (Array("{db0}:watched".utf8), newName("w"), cluster.instant())
        connection.send([["UNWATCH"], ["WATCH", "watched"], ["GET", "watched"]]) { [self] replies in
            guard record(replies[2], toGetOf: key, since: begin), !isStopped else { return done() }
            let condition = replies[2].text.map { Operation.Condition.value(Array($0.utf8)) } ?? .absent
            let begin = cluster.instant()
            connection.send([["MULTI"], ["SET", "watched", String(decoding: value, as: UTF8.self)], ["EXEC"]]) {
                [self] replies in
                let span = Span(begin, replies[2].isInDoubt ? Span.never : cluster.instant())
                let outcome: Operation.Outcome =
                    replies[2].isInDoubt ? .unknown : replies[2] == .list([.status("OK")]) ? .done : .failed
                operations.append(
                    Operation(client: "exec", key: key, action: .write(value, condition), outcome: outcome, span: span)
                )
                done()
            }
        }
    }

    /// All replicas serve again.
    func finishRedis(_ map: ShardMap) { redis?.finish(map) }

    private static func redisKey(_ key: [UInt8]) -> String {
        String(decoding: key.dropFirst("{db0}:".count), as: UTF8.self)
    }

    // MARK: More work

    /// Eight keys of one shard: by their tag, or by chance.
    private lazy var accounts: [[UInt8]] = {
        let prefix = scenario.usesRedis ? "{db0}:bank" : "{bank}"
        let keys = (0...).lazy.map { Array("\(prefix)\($0)".utf8) }
        let shardCount = UInt32(scenario.hashTags ? 1 : scenario.shardCount)
        return Array(keys.filter { $0.withUnsafeBytes(RoutingHash.fnv1) % shardCount == 0 }.prefix(8))
    }()

    /// Sets and Deletes that return the old value, some with a condition on it, and Gets that touch.
    private func swap(_ done: @escaping () -> Void) {
        let (key, value) = (Array("swapped".utf8), random.chance(0.8) ? newSession() : nil)
        let expected = random.chance(0.4) && !lastSeen.isEmpty ? lastSeen : nil
        let isTouch = random.chance(0.4)
        func ended(_ end: End, _ span: Span) {
            defer { done() }
            let condition = expected.map(Operation.Condition.value) ?? .none
            var operation = Operation(client: "swapper", key: key, action: .write(value, condition), span: span)
            switch end {
            case .failed, .refused: return
            case .unknown:
                if isTouch { return }
                (operation.outcome, operation.span.end) = (.unknown, Span.never)
            case .done(let response):
                let old = response.wasFound ? response.value : nil
                if !isTouch, let expected, response.isConditionFailed == (old == expected) {
                    history.doubts.append(.init("a condition on the value \(expected) met \(old ?? [])", Span(0, 0)))
                }
                if isTouch || response.isConditionFailed {
                    operation.action = .read(old)
                    lastSeen = old ?? []
                    var failed = operation
                    (failed.action, failed.outcome) = (.write(value, condition), .failed)
                    if !isTouch { operations.append(failed) }
                } else {
                    operation.action = .write(value, old.map(Operation.Condition.value) ?? .absent)
                    lastSeen = value ?? []
                }
            }
            operations.append(operation)
        }
        let condition = expected.map(WriteCondition.value)
        if isTouch {
            var touch = TouchRequest(key: key, withValue: true, ttlMilliseconds: Self.longLife)
            touch.slackMilliseconds = random.chance(0.5) ? Self.longLife : 0
            return write(touch, ended)
        }
        guard let value else { return write(DeleteRequest(key: key, condition: condition, withOldValue: true), ended) }
        write(SetRequest(key: key, value: value, condition: condition, withOldValue: true), ended)
    }

    /// A short session is changed, renewed and ended. Each step begins only if the one before is done.
    private func session(_ done: @escaping () -> Void) {
        let (key, begin) = (newName("session"), cluster.instant())
        func step(_ request: some MutationRequest, _ next: @escaping (MutationResponse) -> Void) {
            write(request) { end, _ in if case .done(let response) = end { next(response) } else { done() } }
        }
        func expect(_ holds: Bool, _ text: String) {
            if !holds { sessionDoubts.append(.init(text, Span(begin, cluster.instant()))) }
        }
        let get = TransactRequest.Operation(request: .get(GetRequest(key: key)))
        let change = SetRequest(key: key, value: [2], condition: .present, keepTTL: true)
        let touch = TouchRequest(key: key, ttlMilliseconds: Self.longLife)
        step(SetRequest(key: key, value: [1], ttlMilliseconds: Int64(random.number(5...500)))) { _ in
            let operations = [.init(request: .set(change)), get, .init(request: .touch(touch)), get]
            // The Set's condition would stop the transaction if the session has expired.
            let otherwise = [get] + operations.dropFirst()
            let isAlive = TransactRequest.Check(key: key, condition: .present)
            step(TransactRequest(checks: [isAlive], then: operations, otherwise: otherwise)) { response in
                let (kept, renewed) = (response.results[1], response.results[3])
                expect(!kept.wasFound || 1...1_000_000 ~= kept.ttlMillisecondsRemaining, "a Set lost a time to live")
                expect(renewed.wasFound == kept.wasFound, "a Touch changed whether a key has a value")
                expect(!kept.wasFound || renewed.ttlMillisecondsRemaining > 1_000_000, "a Touch renewed nothing")
                step(DeleteRequest(key: key)) { deleted in
                    expect(deleted.wasFound == renewed.wasFound, "a Delete is wrong about a renewed session")
                    step(touch) { touched in
                        expect(!touched.wasFound, "a Touch revived a session")
                        done()
                    }
                }
            }
        }
    }

    /// Renews a shared session with slack, often just before it may end. It must outlive each answered Touch by the
    /// TTL.
    private func slide(_ done: @escaping () -> Void) {
        let (life, slack) = (Int64(scenario.leaseMilliseconds) * 3, Int64(random.number(1...1000)))
        guard let (key, promise) = sliding else {
            let key = newName("sliding")
            return write(SetRequest(key: key, value: newSession(), ttlMilliseconds: life)) { [self] end, _ in
                if case .done = end, sliding == nil { sliding = (key, nil) }
                done()
            }
        }
        var touch = TouchRequest(key: key, withValue: random.chance(0.5), ttlMilliseconds: life)
        touch.slackMilliseconds = slack
        write(touch) { [self] end, span in
            guard case .done(let response) = end else { return done() }
            if !response.wasFound {
                if let promise, span.end < promise.end {
                    sessionDoubts.append(.init("a session with slack has ended early", Span(promise.begin, span.end)))
                }
                if sliding?.key == key { sliding = nil }
                return done()
            }
            // Clocks drift by 4 % of the longest life, and count whole milliseconds.
            let until = span.begin + UInt64(life * 1000 - (life + 1000) * 40 - 5000)
            if let current = sliding, current.key == key, until > current.promise?.end ?? 0 {
                sliding = (key, Span(current.promise?.begin ?? span.begin, until))
            }
            cluster.after(random.chance(0.3) ? UInt64(life * 9 / 10) : 0, done)
        }
    }

    private func lock(ticket: UInt64, _ done: @escaping () -> Void) {
        let (key, owner, life) = (LockOrderChecker.key, newName("owner"), random.number(50...1000))
        let wait = random.chance(0.2) ? 0 : random.number(1...1500)
        let request = LockRequest(
            key: key,
            owner: owner,
            ttlMilliseconds: Int64(life),
            waitMilliseconds: wait,
            ticket: ticket
        )
        write(request) { [self] end, span in
            guard case .done(let response) = end else { return done() }
            if response.isConditionFailed {
                return wait == 0 || isStopped ? done() : lock(ticket: response.ticket, done)
            }
            // Clocks drift, and count whole milliseconds.
            let until = span.begin + UInt64(life * 950 - 5000)
            let index = history.turns.count
            history.turns.append(.init(token: response.version.rawValue, call: span, until: until))
            if random.chance(0.1) { return done() }
            cluster.after(UInt64(random.number(0...100))) { [self] in
                history.turns[index].until = min(until, cluster.instant())
                write(DeleteRequest(key: key, condition: .value(owner))) { _, _ in done() }
            }
        }
    }

    /// Adds a key that stays, and then lists them all, in small pages.
    private func scan(_ done: @escaping () -> Void) {
        let prefix = Array((scenario.seed % 2 == 0 ? "{p}" : "p").utf8)
        let key = prefix + newName("")
        write(SetRequest(key: key, value: key)) { [self] end, span in
            if case .done = end { lastingKeys.append((key, span.begin)) }
            var missing = lastingKeys
            let size = random.chance(0.3) ? 1 : 100
            func page(_ token: [UInt8]) {
                if isStopped { return done() }
                let request = ScanRequest(prefix: prefix, pageToken: token, maxPageBytes: size)
                send(request, timeoutMilliseconds: 1000) { [self] result in
                    guard case .success(let response) = result else { return cluster.after(50) { page(token) } }
                    missing.removeAll { key, _ in response.items.contains { $0.key == key && $0.value == key } }
                    guard response.nextPageToken.isEmpty else { return page(response.nextPageToken) }
                    for (key, begin) in missing {
                        let text = "a scan lacks \(String(decoding: key, as: UTF8.self))"
                        history.doubts.append(.init(text, Span(begin, cluster.instant())))
                    }
                    cluster.after(200, done)
                }
            }
            page([])
        }
    }

    /// Reads the load's keys with a scan, or with the contents of one shard. Each value that comes counts as a read
    /// during its page, and each key that does not come as a read of nothing between the first page and the last.
    private func list(_ done: @escaping () -> Void) {
        let (begin, size) = (cluster.instant(), random.chance(0.3) ? 1 : 0)
        var keys = (0..<scenario.load.contents.keyCount).map(scenario.key)
        let shard = random.chance(0.3) ? cluster.shard(of: keys.randomElement(using: &random)!) : nil
        if let shard { keys.removeAll { cluster.shard(of: $0) != shard } }
        var missing = keys
        func record(_ key: [UInt8], _ value: [UInt8]?, since begin: UInt64) {
            let read = Operation.Action.read(value.map { Contents.summary(of: $0) })
            if value == nil { cluster.checkers?[cluster.shard(of: key)].noteAbsence(of: key) }
            operations.append(Operation(client: "lister", key: key, action: read, span: Span(begin, cluster.instant())))
        }
        func page(_ token: [UInt8], failures: Int) {
            if isStopped || failures == 20 { return done() }
            let pageBegin = cluster.instant()
            func take(_ answer: (items: [(key: [UInt8], value: [UInt8])], next: [UInt8])?) {
                guard let answer else { return cluster.after(50) { page(token, failures: failures + 1) } }
                for (key, value) in answer.items where keys.contains(key) {
                    record(key, value, since: pageBegin)
                    missing.removeAll { $0 == key }
                }
                guard answer.next.isEmpty else { return page(answer.next, failures: failures) }
                for key in missing { record(key, nil, since: begin) }
                cluster.checkers?.verdict.count(.scans)
                done()
            }
            guard let shard else {
                let request = ScanRequest(prefix: scenario.key(0).dropLast(), pageToken: token, maxPageBytes: size)
                return send(request, timeoutMilliseconds: 1000) { result in
                    take((try? result.get()).map { ($0.items.map { ($0.key, $0.value) }, $0.nextPageToken) })
                }
            }
            let request = GetShardContentsRequest(shard: shard, pageToken: token, maxPageBytes: 2000 * size)
            send(request, timeoutMilliseconds: 1000) { result in
                take((try? result.get()).map { ($0.values.map { ($0.key, $0.value) }, $0.nextPageToken) })
            }
        }
        page([], failures: 0)
    }

    /// After a Set has succeeded, sends a different one with the same id. No node may accept that.
    private func reuseID(_ done: @escaping () -> Void) {
        let begin = cluster.instant()
        var request = SetRequest(key: Array("reused".utf8), value: newName("first"))
        if random.chance(0.5) {
            request.requestID = cluster.newRequestID(on: "caller")
        } else {
            request.call = CallID(client: random.next() | 1, number: 0, firstOpen: 0, began: cluster.wall("caller"))
        }
        send(request, timeoutMilliseconds: 1000) { [self] result in
            guard case .success = result else { return done() }
            request.value = Self.valueWithUsedID
            cluster.after(UInt64(random.number(0...1500))) { [self] in
                if isStopped { return }
                send(request, timeoutMilliseconds: 1000) { [self] result in
                    defer { done() }
                    cluster.checkers?.verdict.count(.callIDs)
                    guard case .success = result else { return }
                    history.doubts.append(
                        .init("a different write may use an id again", Span(begin, cluster.instant()))
                    )
                }
            }
        }
    }

    // MARK: Calls

    /// Sends the same call until it is answered (S5).
    private func write<Request: MutationRequest>(_ request: Request, _ done: @escaping (End, Span) -> Void) {
        let (begin, deadline) = (cluster.instant(), cluster.now + 3000)
        var (request, isInDoubt, attempts) = (request, false, UInt64(0))
        func name(began: UInt64) {
            let number = scenario.age.callNumber
            request.call = CallID(client: random.next() | 1, number: number, firstOpen: number, began: began)
        }
        func end(_ end: End) {
            underWay -= 1
            cluster.log("\(request): \(end)")
            done(end, Span(begin, cluster.instant()))
        }
        func ask() {
            guard cluster.now < deadline else { return end(isInDoubt ? .unknown : .failed) }
            send(request, timeoutMilliseconds: min(deadline - cluster.now, 1000)) { [self] result in
                switch result {
                case .success(let response): end(.done(response))
                case .failure(let error):
                    if let step = error.refusedStep { return end(.refused(step)) }
                    if error.code == .deadlineExceeded || error.reason == .indeterminate { isInDoubt = true }
                    if error.code == .unknown || isInDoubt && error.reason == .tooOld { return end(.unknown) }
                    if error.reason == .tooOld {
                        name(began: max(error.serverTimeMilliseconds, error.callCutoffMilliseconds + 1))
                    }
                    attempts += 1
                    cluster.after(min(200, 2 * attempts * attempts), ask)
                }
            }
        }
        underWay += 1
        if !scenario.replicatingClients.isEmpty, random.chance(0.5) {
            return replicating.perform(request, timeoutMilliseconds: 3000) { [self] response, failure in
                let step = failure?.replicas.last?.error.refusedStep
                let other: End = failure?.isIndeterminate == true ? .unknown : step.map(End.refused) ?? .failed
                cluster.after(0) { end(response.map(End.done) ?? other) }
            }
        }
        name(began: cluster.wall("caller"))
        ask()
    }

    private func send<Request: RequestMessage>(
        _ request: Request,
        timeoutMilliseconds: UInt64,
        _ done: @escaping (Result<Request.Response, RPCError>) -> Void
    ) {
        cluster.send(
            request,
            from: "caller",
            to: scenario.nodes.randomElement(using: &random)!,
            isRouted: random.chance(0.7),
            timeoutMilliseconds: timeoutMilliseconds,
            done
        )
    }
}

extension Scenario {
    /// What is left of the standstill, so many milliseconds after the faults began.
    func rest(after elapsed: UInt64) -> UInt64 {
        guard let standstill, elapsed >= standstill.startMilliseconds else { return 0 }
        let end = standstill.startMilliseconds + standstill.milliseconds
        return end - min(end, elapsed)
    }
}
