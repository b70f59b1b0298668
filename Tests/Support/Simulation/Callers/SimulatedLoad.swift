internal import KVCore
internal import KVHistory
internal import KVShardMap
internal import KVWire

/// What the callers of all clients do, one call after the other each, and what they saw.
final class SimulatedLoad {
    static let shortLives: ClosedRange<Int> = 20...2000
    /// These outlast a restart of the cluster.
    static let longLives: ClosedRange<Int> = 2000...100_000

    private let scenario: Scenario
    private let cluster: SimulatedCluster
    private let clients: [any StoreClient]
    private var isStopped = false
    private var lastValue = 0
    /// Until when the callers rest, by the time that machines were awake.
    private var restEnd: UInt64 = 0
    /// For each key, whose value a version is.
    private var values: [[UInt8]: [Version: [UInt8]]] = [:]
    private(set) var underWay = 0
    private(set) var operations: [Operation] = []
    private(set) var counts = Counts()

    struct Counts {
        var reads = 0
        var failedReads = 0
        var writes = 0
        var unknownWrites = 0
        var failedWrites = 0
        /// The longest time in which no call of the kind succeeded, in milliseconds.
        var readGap: UInt64 = 0
        var writeGap: UInt64 = 0
        fileprivate var lastRead: UInt64 = 0
        fileprivate var lastWrite: UInt64 = 0
    }

    init(_ scenario: Scenario, _ cluster: SimulatedCluster, _ clients: [any StoreClient]) {
        self.scenario = scenario
        self.cluster = cluster
        self.clients = clients
        counts.lastRead = cluster.awake
        counts.lastWrite = cluster.awake
    }

    /// The stream of the current call.
    private var random: SeededRandom {
        get { cluster.random }
        set { cluster.random = newValue }
    }

    func start() {
        // Sessions that nobody writes again. They must outlive all restarts.
        for key in cluster.keyOfEachShard(prefix: "idle").prefix(8) {
            cluster.steps.addCaller("idle", pause: { 0 }) { [self] _ in
                write(clients[0], "\(clients[0].name).idle", key, false, random.number(20_000...600_000)) {}
            }
        }
        for (client, name) in zip(clients, scenario.clients) {
            for caller in 1...scenario.load.callersPerClient {
                cluster.steps.addCaller(name, pause: { self.pause(of: client) }) { [self] done in
                    if !isStopped { call(client, "\(name).\(caller)", done) }
                }
            }
        }
    }

    func stop() { isStopped = true }

    /// The first client's callers make a call every few seconds. The other clients fall silent.
    func rest(_ milliseconds: UInt64) { restEnd = cluster.awake + milliseconds }

    private var callMilliseconds: UInt64 { isStopped ? 3000 : UInt64(scenario.load.callMilliseconds) }

    private func pause(of client: any StoreClient) -> UInt64 {
        var rest = restEnd - min(restEnd, cluster.awake)
        if client === clients[0] { rest = min(rest, UInt64(random.number(0...10_000))) }
        // `Steps` adds a millisecond.
        return rest + UInt64(random.number(0...2 * scenario.load.pauseMilliseconds - 2))
    }

    private func call(_ client: any StoreClient, _ name: String, _ done: @escaping () -> Void) {
        let load = scenario.load
        let key = scenario.key(load.contents.key(&random))
        if random.chance(load.readShare) { return read(client, name, key) { _ in done() } }
        let isDelete = random.chance(load.deleteShare)
        let lives = random.chance(0.6) ? Self.shortLives : Self.longLives
        let life = !isDelete && random.chance(load.expiringShare) ? random.number(lives) : 0
        guard random.chance(load.conditionalShare) else {
            return write(client, name, key, isDelete, life, .none, .none, done)
        }
        // A caller that wants a lock does not read first.
        if !isDelete && random.chance(0.5) {
            return write(client, name, key, false, life, WriteCondition.absent, .absent, done)
        }
        read(client, name, key) { [self] response in
            guard let response else { return done() }
            if !response.wasFound && isDelete { return done() }
            let condition =
                response.wasFound ? WriteCondition.version(response.version) : WriteCondition.absent
            let expected = response.wasFound ? Operation.Condition.value(Contents.summary(of: response.value)) : .absent
            write(client, name, key, isDelete, life, condition, expected, done)
        }
    }

    func read(_ client: any StoreClient, _ name: String, _ key: [UInt8], _ done: @escaping (GetResponse?) -> Void) {
        let begin = cluster.instant()
        underWay += 1
        client.get(key, timeoutMilliseconds: callMilliseconds) { [self] response in
            underWay -= 1
            counts.reads += 1
            if let response {
                counts.readGap = max(counts.readGap, cluster.awake - counts.lastRead)
                counts.lastRead = cluster.awake
                let value = response.wasFound ? Contents.summary(of: response.value) : nil
                if let value { values[key, default: [:]][response.version] = value }
                recordRead(name, key, value, response.version, begin)
            } else {
                counts.failedReads += 1
            }
            done(response)
        }
    }

    func write(
        _ client: any StoreClient,
        _ name: String,
        _ key: [UInt8],
        _ isDelete: Bool = false,
        _ life: Int = 0,
        _ condition: WriteCondition? = nil,
        _ expected: Operation.Condition = .none,
        _ done: @escaping () -> Void
    ) {
        lastValue += 1
        let value = isDelete ? [] : scenario.load.contents.value("v\(lastValue)", &random)
        let request = SetRequest(
            key: key,
            value: value,
            ttlMilliseconds: Int64(life),
            condition: condition,
            withVersion: true
        )
        let begin = cluster.instant()
        underWay += 1
        client.write(request, isDelete: isDelete, timeoutMilliseconds: callMilliseconds) { [self] end in
            underWay -= 1
            counts.writes += 1
            let value = Contents.summary(of: value)
            var operation = Operation(
                client: name,
                key: key,
                action: .write(isDelete ? nil : value, expected),
                ttlMilliseconds: UInt64(life),
                span: Span(begin, cluster.instant())
            )
            if client.numbersCalls {
                operation.call = Operation.Call(series: client.name, end: operation.span.end)
            }
            switch end {
            case .done(let version):
                counts.writeGap = max(counts.writeGap, cluster.awake - counts.lastWrite)
                counts.lastWrite = cluster.awake
                if isDelete || version.isNone { break }
                values[key, default: [:]][version] = value
                operation.version = version.rawValue
            case .conditionFailed(let version):
                operation.outcome = .failed
                if version.isNone { recordRead(name, key, nil, version, begin) }
                if let found = values[key]?[version] { recordRead(name, key, found, version, begin) }
            case .unknown:
                counts.unknownWrites += 1
                (operation.outcome, operation.span.end) = (.unknown, Span.never)
            case .failed:
                counts.failedWrites += 1
                operation.outcome = .failed
            }
            record(operation)
            done()
        }
    }

    private func recordRead(_ name: String, _ key: [UInt8], _ value: [UInt8]?, _ version: Version, _ begin: UInt64) {
        let span = Span(begin, cluster.instant())
        record(Operation(client: name, key: key, action: .read(value), span: span, version: version.rawValue))
    }

    private func record(_ operation: Operation) {
        operations.append(operation)
        cluster.log("\(operation)")
    }
}
