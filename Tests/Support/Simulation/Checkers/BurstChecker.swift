internal import KVHistory
internal import KVShardMap
internal import KVWire

/// Writes more requests to one connection at once than a batch holds, in a healthy cluster. Each must be executed once,
/// and get its own answer.
struct BurstChecker {
    let scenario: Scenario
    let cluster: SimulatedCluster
    let checkers: Checkers

    func check() {
        var random = SeededRandom.stream(33, of: scenario.seed)
        guard random.chance(0.25), let name = cluster.map?.members(of: 1).randomElement(using: &random),
            let process = cluster.processes[name]
        else { return }
        let views = cluster.viewCount
        var openCount = 0
        var faults: [String] = []
        var failures: [RPCError] = []
        func send<Request: RequestMessage>(_ request: Request, _ take: @escaping (Request.Response) -> Void) {
            openCount += 1
            process.answer(request, connection: 1 << 60, isRouted: true, delivery: .inBurst, timeoutMilliseconds: 3000)
            {
                openCount -= 1
                do throws(RPCError) { take(try $0.get()) } catch { failures.append(error) }
            }
        }
        func wait() { _ = cluster.run(atMost: 5000) { openCount == 0 } }

        let records = (1...4).map { number in
            (
                key: Array("burst\(number)".utf8),
                value: [UInt8](repeating: UInt8(number), count: random.number(0...3000))
            )
        }
        for record in records.dropFirst() { send(SetRequest(key: record.key, value: record.value)) { _ in } }
        wait()
        var counters: [Int64] = []
        for _ in 1...random.number(30...100) {
            guard random.chance(0.8), let record = records.randomElement(using: &random) else {
                send(IncrementRequest(key: Array("burst".utf8), amount: 1)) { counters.append($0.counter) }
                continue
            }
            let expected = record.key == records[0].key ? nil : record.value
            send(GetRequest(key: record.key)) {
                if ($0.wasFound ? $0.value : nil) != expected {
                    faults.append("a Get in a burst returns another value")
                }
            }
        }
        wait()

        guard cluster.viewCount == views, failures.isEmpty || checkers.ledger.wrongClocks.isEmpty else { return }
        checkers.verdict.count(.linearizability)
        if openCount > 0 || !failures.isEmpty {
            faults.append("\(openCount) requests of a burst get no answer, and \(failures) fail")
        }
        if !counters.sorted().elementsEqual((1...).prefix(counters.count)) {
            faults.append("the increments of a burst return \(counters)")
        }
        checkers.verdict.report(.wrongAnswer, faults)
    }
}
