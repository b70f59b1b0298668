internal import KVHistory
internal import KVShardMap

/// A producer that pushes numbered jobs onto a list, and consumers that wait for them with BLPOP. Each job must be
/// popped once, in its order, and not stay in the list while a consumer waits.
final class RedisQueueCallers {
    private struct Job {
        let pushBegin: UInt64
        /// When its push was acknowledged.
        var pushEnd: UInt64?
        var isRefused = false
        var pop: Span?
    }

    static let database = 2

    private let clients: RedisClients
    private let producer: () -> RedisConnection
    private var jobs: [Job] = []
    private var popsInDoubt = 0
    /// The calls of BLPOP that found nothing, while the cluster was healthy.
    private var emptyWaits: [Span] = []

    private var cluster: SimulatedCluster { clients.cluster }

    init(_ clients: RedisClients) {
        self.clients = clients
        producer = clients.makePool(database: Self.database)
    }

    func produce(_ done: @escaping () -> Void) {
        let numbers = jobs.count..<jobs.count + clients.random.number(1...2)
        jobs += numbers.map { _ in Job(pushBegin: cluster.instant()) }
        producer().send([["RPUSH", "jobs"] + numbers.map { "\($0)" }]) { [self] replies in
            for number in numbers {
                if case .integer = replies[0] { jobs[number].pushEnd = cluster.instant() }
                jobs[number].isRefused = replies[0].isRefusal
            }
            cluster.after(UInt64(clients.random.number(0...800)), done)
        }
    }

    func makeConsumer() -> (_ done: @escaping () -> Void) -> Void {
        let pool = clients.makePool(database: Self.database)
        return { [self] done in
            let (begin, wait) = (cluster.instant(), UInt64(clients.random.number(1...30)) * 100)
            let calm = cluster.checkers?.calmPeriod
            // The other list stays empty.
            let lists = wait % 300 == 0 ? ["{jobs}urgent", "jobs"] : ["jobs"]
            pool().send([["BLPOP"] + lists + ["\(Double(wait) / 1000)"]], waitMilliseconds: wait) { [self] replies in
                let span = Span(begin, cluster.instant())
                if replies[0] == .null {
                    // Clocks drift, and count whole milliseconds.
                    if span.end - begin < wait * 950 - 5000 { clients.fail("BLPOP ends before its \(wait) ms") }
                    if calm != nil, calm == cluster.checkers?.calmPeriod { emptyWaits.append(span) }
                } else if replies[0].isInDoubt {
                    popsInDoubt += 1
                } else if !replies[0].isRefusal {
                    if replies[0].elements.count == 2, replies[0].words[0] != "jobs" {
                        clients.fail("BLPOP names another list: \(replies[0])")
                    }
                    take(replies[0].words.last ?? "", in: span)
                }
                done()
            }
        }
    }

    private func take(_ word: String, in span: Span) {
        clients.count(.redis)
        guard let number = Int(word), jobs.indices.contains(number) else {
            return clients.doubt("a queue has the job \(word)", since: 0, needsOlderRecords: true)
        }
        if jobs[number].isRefused { clients.doubt("job \(number) was refused", since: jobs[number].pushBegin) }
        if jobs[number].pop != nil { clients.doubt("job \(number) is popped twice", since: jobs[number].pushBegin) }
        jobs[number].pop = span
    }

    /// In the healed cluster, one push of two items must wake two consumers long before their timeout. An earlier
    /// consumer that has left must take neither an item nor their turn.
    private func checkWakeUp() {
        let (begin, views) = (cluster.instant(), cluster.viewCount)
        let leaver = clients.connect(database: Self.database)
        // A wrong clock could delay its first attempt until after the push.
        if clients.hasRightClocks { leaver.send([["BLPOP", "alarm", "0"]]) { _ in } }
        cluster.run(milliseconds: 20)
        var waitingCount = 2
        for _ in 1...waitingCount {
            clients.connect(database: Self.database).send([["BLPOP", "alarm", "5"]], waitMilliseconds: 5000) { _ in
                waitingCount -= 1
            }
        }
        cluster.run(milliseconds: 50)
        leaver.close()
        cluster.run(milliseconds: 100)
        guard clients.call([["RPUSH", "alarm", "a", "b"]], on: producer()) == [.integer(2)] else { return }
        clients.count(.redis)
        if cluster.run(atMost: 1000, until: { waitingCount == 0 }) || cluster.viewCount != views { return }
        clients.doubt("a push does not wake \(waitingCount) of two consumers", since: begin)
    }

    /// No call is under way any more. Empties the list, and accounts for each job.
    func finish() {
        checkWakeUp()
        let begin = cluster.instant()
        let reply = clients.call([["LPOP", "jobs", "10000"]], on: producer())[0]
        if reply.isInDoubt || reply.isRefusal { return }
        for element in reply.elements { take(element.text ?? "", in: Span(begin, cluster.instant())) }
        let pushed = jobs.enumerated().filter { $0.element.pushEnd != nil }
        let lost = pushed.filter { $0.element.pop == nil }
        if lost.count > popsInDoubt {
            clients.doubt("the jobs \(lost.map(\.offset)) are lost", since: lost[0].element.pushBegin)
        }
        let grace = 1000 * clients.scenario.leaseMilliseconds
        for (number, job) in pushed {
            guard let pop = job.pop, let pushEnd = job.pushEnd else { continue }
            if let later = jobs[(number + 1)...].firstIndex(where: { $0.pop?.precedes(pop) == true }) {
                clients.doubt("job \(later) is popped before job \(number)", since: job.pushBegin)
            }
            if emptyWaits.contains(where: { max($0.begin, pushEnd) + grace < $0.end && $0.end < pop.begin }) {
                clients.doubt("job \(number) stays in the list while BLPOP waits", since: job.pushBegin)
            }
        }
    }
}
