import KVCore
import KVLog
import KVSharding
import KVStorage
package import KVWire
import Synchronization

/// Answers the requests that one thread reads: Gets, Sets and Deletes in batches, all others in turns.
///
/// The files beside this one are a request's steps, in order. A lookup is two dependent cache misses, so the first two
/// steps take a whole batch, and load what the next step needs. They allocate nothing.
package final class NodeHandler: RequestHandler {
    let node: Node
    let index: Int
    let writer = ResponseWriter()
    var stamper: VersionStamper
    var sweeper = Sweeper()
    /// Milliseconds since 1970.
    var sweepDueAt: UInt64 = 0

    /// Takes what comes later than its batch.
    let answers: any LateAnswers
    /// This thread's way to the disk; nil = the node keeps its records in memory only.
    let appender: LogAppender?
    let flushQueue: FlushQueue?
    let isDurableByDefault: Bool
    /// `Ablation.versions`
    let ignoresVersions: Bool
    /// Records of the batch that go to other replicas when it is over.
    var broadcasts: [Broadcast] {
        get { storedBroadcasts.pointee }
        _modify { yield &storedBroadcasts.pointee }
    }
    /// Looked at in every pass: behind a pointer that costs no check of exclusive access.
    private let storedBroadcasts = UnsafeMutablePointer<[Broadcast]>.allocate(capacity: 1)
    let meter: RequestMeter
    /// What changes with each batch.
    struct Progress {
        /// How many requests were taken whose answers come later.
        var lateCount = 0
        var lateBytes = 0
        /// When the batch began, if its answers are timed; otherwise 0.
        var batchStart: UInt64 = 0
        var flushGroup: FlushGroup?
    }
    /// In raw memory: a variable of a class is guarded at run time.
    let progress = UnsafeMutablePointer<Progress>.allocate(capacity: 1)
    /// Connections of other servers.
    var peers: Set<UInt64> = []
    /// Connections of callers whose tokens or certificates let them administer.
    var operators: Set<UInt64> = []
    /// Connections whose writes were forwarded.
    var presences: [UInt64: Presence] = [:]
    let decoder = RequestDecoder()
    private let readSection: EpochReclamation.ReadSection
    let staged = StagedBatch(capacity: ServerConnection.batchLimit)
    let coldMethods = ColdMethod.table()

    init(node: Node, index: Int, answers: any LateAnswers) {
        self.node = node
        self.index = index
        self.answers = answers
        meter = node.makeMeter()
        isDurableByDefault = node.log?.isDurableByDefault ?? false
        ignoresVersions = node.ablations.contains(.versions)
        appender = node.log?.records.makeAppender()
        if let log = node.log, let appender {
            flushQueue = FlushQueue(log: log, answers: answers, appender: appender, meter: meter)
        } else {
            flushQueue = nil
        }
        readSection = node.reclamation.makeReadSection()
        stamper = VersionStamper(writer: VersionStamper.writer(index + 1, of: node.process))
        storedBroadcasts.initialize(to: [])
        progress.initialize(to: Progress())
    }

    deinit {
        staged.deallocate()
        storedBroadcasts.deinitialize(count: 1)
        storedBroadcasts.deallocate()
        progress.deallocate()
    }

    package var lateCount: Int { progress.pointee.lateCount }
    package var lateBytes: Int { progress.pointee.lateBytes }

    /// Where the answer to a request goes that comes later; once for each.
    func address(of request: RequestFrame) -> ReplyAddress {
        progress.pointee.lateCount += 1
        var address = ReplyAddress(answers: answers, connection: request.connection, requestID: request.requestID)
        address.observer = (meter, request.method, progress.pointee.batchStart)
        return address
    }

    package func beginPass() { writer.load = 0 }

    package func handle(
        _ requests: UnsafeBufferPointer<RequestFrame>,
        now: UInt64,
        outputLimit: Int,
        output: OutputBuffer
    ) -> Int {
        readSection.begin()
        defer { readSection.end() }
        let start = meter.beginBatch()
        progress.pointee.batchStart = start
        progress.pointee.lateBytes = 0
        let count = load(requests)
        var answered = 0
        repeat {
            answer(answered, requests.baseAddress! + answered, since: start, now: now, output: output)
            answered += 1
        } while answered < count && output.count &+ progress.pointee.lateBytes < outputLimit
        endBatch()
        return answered
    }

    package func begin(_ request: RequestFrame, now: UInt64, output: OutputBuffer) -> (any LongAnswer)? {
        let start = meter.beginBatch()
        let rest = withStores { answerCold(request, now: now, output: output) }
        if start > 0 && rest == nil && output.count > 0 { meter.time(request.method, since: start) }
        return rest
    }

    package func handleEach(
        _ requests: UnsafeBufferPointer<RequestFrame>,
        now: UInt64,
        output: OutputBuffer,
        answered: (_ index: Int, _ lateBytes: Int) -> Void
    ) {
        readSection.begin()
        defer { readSection.end() }
        let start = meter.beginBatch()
        progress.pointee.batchStart = start
        var first = 0
        while first < requests.count {
            let count = load(UnsafeBufferPointer(rebasing: requests[first...]))
            for index in 0..<count {
                progress.pointee.lateBytes = 0
                answer(index, requests.baseAddress! + first + index, since: start, now: now, output: output)
                answered(first + index, progress.pointee.lateBytes)
            }
            first += count
        }
        endBatch()
    }

    @inline(__always)
    private func endBatch() {
        if !broadcasts.isEmpty { broadcast() }
        if progress.pointee.flushGroup != nil { closeFlushGroup() }
    }

    private func broadcast() {
        let batch = broadcasts
        broadcasts = []
        node.broadcast(batch)
    }

    package func hello(connection: UInt64, now: UInt64) -> Hello {
        var hello = Hello(
            serverTimeMilliseconds: now,
            limits: node.limits,
            node: node.name,
            serverVersion: node.serverVersion,
            mapEpoch: node.mapEpoch,
            cluster: node.cluster.name,
            process: node.process,
            challenge: challenge(of: connection)
        )
        hello.registry = Admission.hash(ofRegistry: node.registry)
        hello.registryRevision = node.replication.withLock { $0.registryRevision }
        return hello
    }

    /// A node's certificate proves membership as well as the cluster's secret does.
    package func identified(connection: UInt64, names: [String]) {
        let nodes = node.addresses
        if names.contains(where: { nodes[$0] != nil }) { peers.insert(connection) }
    }

    package func isMember(connection: UInt64) -> Bool { peers.contains(connection) }

    package func ended(connection: UInt64) {
        peers.remove(connection)
        operators.remove(connection)
        presences.removeValue(forKey: connection)?.hasLeft.store(true, ordering: .relaxed)
    }

    /// Runs `body` where no store that it finds in the table is released.
    func withStores<Result>(_ body: () -> Result) -> Result {
        if readSection.isInside { return body() }
        readSection.begin()
        defer { readSection.end() }
        return body()
    }

    /// The first two steps of as many requests as the decoder takes; returns their number.
    private func load(_ requests: UnsafeBufferPointer<RequestFrame>) -> Int {
        let count = stage(requests)
        // In a batch of one nothing is there to do meanwhile.
        if count > 1 { prefetch(count) }
        return count
    }
}
