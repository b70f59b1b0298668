package import KVCore
import KVMembership
import KVSecurity
import KVSharding
import KVStorage
package import KVWire
import Synchronization

/// Answers the requests that one thread reads: Gets and writes in batches, all others in turns.
///
/// A batch goes through the files beside this one: `+decode`, `+dispatch`, then `+read`, `+write` or `+store`, and at
/// the end of the event loop's pass `+pass`. That way allocates nothing for a request.
package final class NodeHandler: RequestHandler {
    let node: Node
    let index: Int
    /// Copied from the node, to save each request an indirection.
    let table: ShardTable
    let pool: MemoryPool
    let settings: NodeSettings
    let routing: KeyRouting
    let longestCall: UInt64

    let decoder = RequestDecoder()
    let commands = UnsafeMutablePointer<Command>.allocate(capacity: ServerConnection.batchLimit)
    let coldMethods = ColdMethod.table()
    let runs: RunExecutor
    let frames = ResponseFrames()
    let meter: RequestMeter
    let access: AccessControl
    /// The server has an access list.
    let needsTokens: Bool
    @exclusivity(unchecked) var observer: LoadObserver
    private let readSection: EpochReclamation.ReadSection

    /// Takes what comes later than its batch.
    let answers: any LateAnswers
    let held = UnsafeMutablePointer<HeldAnswers>.allocate(capacity: 1)
    /// `LoopSignals.bit` of this loop.
    let loopBit: UInt64
    let inbox: LoopInboxes.Inbox
    /// Only the first loop has one.
    @exclusivity(unchecked) private(set) var sender: StreamSender?
    @exclusivity(unchecked) private(set) var commitQuestions: CommitQuestions?
    /// The shards that this loop looks at before its pass ends.
    @exclusivity(unchecked) var dueShards: [Int] = []
    @exclusivity(unchecked) var deadlineCheckAt = MonotonicTime.zero
    /// Memory for the next answer to a Store.
    @exclusivity(unchecked) var spareBytes: [UInt8] = []

    @exclusivity(unchecked) package internal(set) var lateCount = 0
    @exclusivity(unchecked) package internal(set) var lateBytes = 0
    /// When the batch began, if its answers are timed; otherwise `.zero`.
    @exclusivity(unchecked) var batchStart = StopwatchTime.zero

    var sweeper = Sweeper()
    var sweepDueAt = MonotonicTime.zero
    var trimAt = MonotonicTime.zero

    /// Connections whose requests were forwarded.
    var waitingConnections: [UInt64: ConnectionLiveness] = [:]
    /// The watchers and lock waiters; nil = there never was one.
    @exclusivity(unchecked) var room: WaitingRoom?

    init(node: Node, answers: any LateAnswers, rules: AccessRules?) {
        self.node = node
        self.answers = answers
        (table, pool, settings, longestCall) = (node.table, node.pool, node.settings, node.times.longestCall)
        routing = node.cluster.routing
        (index, inbox) = node.inboxes.add(answers)
        loopBit = LoopSignals.bit(ofLoop: index)
        meter = node.info.makeMeter { [environment = node.environment] in environment.stopwatch }
        let trustsStrangers = node.ablations.contains(.membership)
        access = AccessControl(rules: rules, node: node.name, meter: meter, trustsStrangers: trustsStrangers)
        needsTokens = rules != nil
        runs = RunExecutor(node.redis, table)
        observer = LoadObserver(node, access: access, runs: runs, seed: node.process &+ UInt64(index))
        readSection = node.reclamation.makeReadSection()
        held.initialize(
            to: HeldAnswers(
                shardCount: node.shardCount,
                client: node.randomNumber(UInt64(index) + 2),
                budget: node.budget
            )
        )
        commitQuestions = CommitQuestions(self)
        if index == 0 { sender = StreamSender(self) }
    }

    deinit {
        commands.deallocate()
        held.deinitialize(count: 1).deallocate()
    }

    @inline(__always)
    func context(_ now: MonotonicTime) -> StreamContext { StreamContext(now: now) }

    /// Where the answer to a request goes that comes later; once for each.
    func address(of request: RequestFrame) -> ReplyAddress {
        lateCount += 1
        var address = ReplyAddress(answers: answers, connection: request.connection, requestID: request.requestID)
        address.observer = (meter, request.method, batchStart)
        return address
    }

    package func beginPass() {
        frames.load = 0
        runs.beginPass()
        // The callers of waiting requests ask again, and meet the new access list.
        if needsTokens, access.followRules() { room?.endWaits(isDraining: false) }
    }

    package func loopWasBusy(milliseconds: UInt64) { observer.loopWaitMilliseconds = milliseconds }

    package func handle(
        _ requests: UnsafeBufferPointer<RequestFrame>,
        now: MonotonicTime,
        outputLimit: Int,
        output: OutputBuffer
    ) -> Int {
        readSection.begin()
        defer { readSection.end() }
        batchStart = meter.beginBatch()
        lateBytes = 0
        let count = decode(requests)
        var answered = 0
        repeat {
            dispatch(answered, Exchange(request: requests.baseAddress! + answered, now: now, output: output))
            answered += 1
        } while answered < count && output.count &+ lateBytes < outputLimit
        return answered
    }

    package func begin(_ request: RequestFrame, now: MonotonicTime, output: OutputBuffer) -> (any LongAnswer)? {
        let start = meter.beginBatch()
        (batchStart, lateBytes) = (start, 0)
        meter.count(request.method)
        if needsTokens { access.count(on: request.connection) }
        withUnsafePointer(to: request) { observer.note($0, .cold, now: now) }
        let rest = withStores { beginCold(request, now: now, output: output) }
        if start != .zero && rest == nil && output.count > 0 { meter.time(request.method, since: start) }
        return rest
    }

    package func handleEach(
        _ requests: UnsafeBufferPointer<RequestFrame>,
        now: MonotonicTime,
        output: OutputBuffer,
        answered: (_ index: Int, _ lateBytes: Int) -> Void
    ) {
        readSection.begin()
        defer { readSection.end() }
        batchStart = meter.beginBatch()
        var first = 0
        while first < requests.count {
            let count = decode(UnsafeBufferPointer(rebasing: requests[first...]))
            for index in 0..<count {
                lateBytes = 0
                dispatch(index, Exchange(request: requests.baseAddress! + first + index, now: now, output: output))
                answered(first + index, lateBytes)
            }
            first += count
        }
    }

    package func hello(connection: UInt64, now: MonotonicTime) -> Hello {
        var hello = Hello(
            serverTimeMilliseconds: now.milliseconds,
            limits: settings.limits,
            node: node.name,
            serverVersion: node.info.serverVersion,
            mapEpoch: node.mapEpoch,
            cluster: node.cluster.name,
            process: node.process,
            challenge: node.proofs.challenge(of: connection)
        )
        hello.registry = Admission.hash(ofRegistry: node.info.registry)
        hello.registryRevision = node.replication.withLock { $0.registryRevision }
        return hello
    }

    package func accepted(connection: UInt64, from host: String) { access.update(connection) { $0.host = host } }

    /// A node's certificate proves membership as well as the cluster's secret does.
    package func identified(connection: UInt64, names: [String]) {
        let nodes = node.addresses
        access.update(connection) { caller in
            caller.certificateNames = names
            if names.contains(where: { nodes[$0] != nil }) { caller.isMember = true }
        }
    }

    package func isMember(connection: UInt64) -> Bool { access.isMember(connection) }
    package func isAnonymous(connection: UInt64) -> Bool { needsTokens && !access.isKnown(connection) }
    package var accessRevision: UInt64 { access.revision }
    package var authenticator: (any Authenticator)? { needsTokens ? access : nil }

    package func ended(connection: UInt64) {
        access.forget(connection)
        room?.cancelAll(of: connection)
        waitingConnections.removeValue(forKey: connection)?.hasEnded.store(true, ordering: .relaxed)
    }

    /// Runs `body` where no store that it finds in the table is released.
    func withStores<Result>(_ body: () -> Result) -> Result {
        if readSection.isInside { return body() }
        readSection.begin()
        defer { readSection.end() }
        return body()
    }
}
