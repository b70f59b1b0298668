import KVCore
import KVLog
import KVSharding
import KVStorage
package import KVWire

/// Answers the requests that one thread reads: Gets, Sets and Deletes in batches, all others in turns.
///
/// A lookup is two dependent cache misses, so a batch goes through three stages, each of which loads what the next one
/// needs: decode and find the stripe, find the slot and the record, execute. Nothing is allocated or counted on that
/// way.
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
    let isAlwaysDurable: Bool
    /// `Ablation.versions`
    let ignoresVersions: Bool
    /// Records of the batch that go to other replicas when it is over.
    var spreads: [Spread] {
        get { storedSpreads.pointee }
        _modify { yield &storedSpreads.pointee }
    }
    /// Looked at in every pass: behind a pointer that costs no check of exclusive access.
    private let storedSpreads = UnsafeMutablePointer<[Spread]>.allocate(capacity: 1)
    let meter: RequestMeter
    /// What changes with each batch.
    private struct Progress {
        /// How many requests were taken whose answers come later.
        var lateCount = 0
        /// When the batch began, if its answers are timed; otherwise 0.
        var batchStart: UInt64 = 0
    }
    /// In raw memory: a variable of a class is guarded at run time.
    private let progress = UnsafeMutablePointer<Progress>.allocate(capacity: 1)
    /// Connections of other servers.
    var peers: Set<UInt64> = []
    /// Connections of callers whose tokens or certificates let them administer.
    var operators: Set<UInt64> = []
    private let decoder = RequestDecoder()
    private let readSection: EpochReclamation.ReadSection
    private let staged = StagedBatch(capacity: ServerConnection.batchLimit)
    private let coldMethods = ColdMethod.table()

    init(node: Node, index: Int, answers: any LateAnswers) {
        self.node = node
        self.index = index
        self.answers = answers
        meter = node.makeMeter()
        isAlwaysDurable = node.log?.isAlwaysDurable ?? false
        ignoresVersions = node.ablations.contains(.versions)
        appender = node.log?.records.makeAppender()
        readSection = node.reclamation.makeReadSection()
        stamper = VersionStamper(writer: VersionStamper.writer(index + 1, of: node.process))
        storedSpreads.initialize(to: [])
        progress.initialize(to: Progress())
    }

    deinit {
        staged.deallocate()
        storedSpreads.deinitialize(count: 1)
        storedSpreads.deallocate()
        progress.deallocate()
    }

    package var lateCount: Int { progress.pointee.lateCount }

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
        let count = load(requests)
        var answered = 0
        repeat {
            answer(answered, requests.baseAddress! + answered, since: start, now: now, output: output)
            answered += 1
        } while answered < count && output.count < outputLimit
        if !spreads.isEmpty { spread() }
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
        answered: (Int) -> Void
    ) {
        readSection.begin()
        defer { readSection.end() }
        let start = meter.beginBatch()
        progress.pointee.batchStart = start
        var first = 0
        while first < requests.count {
            let count = load(UnsafeBufferPointer(rebasing: requests[first...]))
            for index in 0..<count {
                answer(index, requests.baseAddress! + first + index, since: start, now: now, output: output)
                answered(first + index)
            }
            first += count
        }
        if !spreads.isEmpty { spread() }
    }

    private func spread() {
        let batch = spreads
        spreads = []
        node.spread(batch)
    }

    package func hello(connection: UInt64, now: UInt64) -> Hello {
        Hello(
            serverTimeMilliseconds: now,
            limits: node.limits,
            node: node.name,
            serverVersion: node.serverVersion,
            mapEpoch: node.mapEpoch,
            cluster: node.cluster.name,
            process: node.process,
            challenge: challenge(of: connection)
        )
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
    }

    /// Runs `body` where no store that it finds in the table is released.
    func withStores<Result>(_ body: () -> Result) -> Result {
        if readSection.isInside { return body() }
        readSection.begin()
        defer { readSection.end() }
        return body()
    }

    /// The first two stages of as many requests as the decoder takes; returns their number.
    private func load(_ requests: UnsafeBufferPointer<RequestFrame>) -> Int {
        let count = stage(requests)
        // In a batch of one nothing is there to do meanwhile.
        if count > 1 { prefetch(count) }
        return count
    }

    // MARK: Stage 1

    /// Decodes requests until the decoder is full, and returns how many: at least one.
    private func stage(_ requests: UnsafeBufferPointer<RequestFrame>) -> Int {
        decoder.reset(firstPayloadBytes: requests[0].payload.count)
        let limit = min(requests.count, ServerConnection.batchLimit)
        for index in 0..<limit {
            stage(requests[index], at: index)
            if staged.kinds[index] == .refused && decoder.isFull && index > 0 { return index }
        }
        return limit
    }

    private func stage(_ request: RequestFrame, at index: Int) {
        switch request.method {
        case .get:
            guard decoder.get(request.payload, into: staged.gets + index) else {
                return staged.refuse(at: index, .malformed)
            }
            locate(staged.gets[index].key, .get, at: index)
        case .set:
            stage(isDecoded: decoder.set(request.payload, into: staged.mutations + index), at: index)
        case .delete:
            stage(isDecoded: decoder.delete(request.payload, into: staged.mutations + index), at: index)
        default:
            staged.kinds[index] = .cold
        }
    }

    private func stage(isDecoded: Bool, at index: Int) {
        guard isDecoded else { return staged.refuse(at: index, .malformed) }
        let mutation = staged.mutations + index
        if mutation.pointee.value.count > node.limits.maxValueBytes {
            return staged.refuse(at: index, .longValue(bytes: mutation.pointee.value.count))
        }
        if mutation.pointee.ttlMilliseconds < 0 {
            return staged.refuse(at: index, .negativeTimeToLive(milliseconds: mutation.pointee.ttlMilliseconds))
        }
        // Nothing could follow the greatest ones.
        if mutation.pointee.version.milliseconds > TimeToLive.latest { return staged.refuse(at: index, .lateVersion) }
        locate(mutation.pointee.key, .mutation, at: index)
    }

    /// Checks the key and finds where it lives.
    private func locate(_ key: UnsafeRawBufferPointer, _ kind: StagedBatch.Kind, at index: Int) {
        if key.isEmpty { return staged.refuse(at: index, .emptyKey) }
        if key.count > node.limits.maxKeyBytes { return staged.refuse(at: index, .longKey(bytes: key.count)) }
        let target = staged.targets + index
        if let refusal = locate(key, target) { return staged.refuse(at: index, refusal) }
        target.pointee.stripe.prefetch()
        staged.kinds[index] = kind
    }

    /// Finds a key's stripe.
    @inline(__always)
    func locate(_ key: UnsafeRawBufferPointer, _ target: UnsafeMutablePointer<Target>) -> Refusal? {
        let fingerprint = RoutingHash.fingerprint(key)
        let shard = Int(UInt32(truncatingIfNeeded: fingerprint) % UInt32(truncatingIfNeeded: node.shardCount)) + 1
        let word = node.table[shard]
        guard let store = word.store else { return .notHosted(shard: shard) }
        let hash = node.pool.hash(key)
        let stripe = store._withUnsafeGuaranteedRef { $0.stripe(hash) }
        target.initialize(
            to: Target(
                shard: shard,
                hash: hash,
                fingerprint: fingerprint,
                store: word.storeAddress,
                stripe: stripe
            )
        )
        return nil
    }

    // MARK: Stage 2

    private func prefetch(_ count: Int) {
        for index in 0..<count where staged.hasTarget(at: index) {
            let target = staged.targets + index
            target.pointee.stripe.lock()
            target.pointee.stripe.prefetchSlot(target.pointee.hash)
            target.pointee.stripe.unlock()
        }
        for index in 0..<count where staged.hasTarget(at: index) {
            let target = staged.targets + index
            target.pointee.stripe.lock()
            target.pointee.stripe.prefetchRecord(target.pointee.hash)
            target.pointee.stripe.unlock()
            if staged.kinds[index] == .mutation {
                let deadline = staged.mutations[index].expiresAt
                target.pointee.stripe.prefetchDigest(target.pointee.fingerprint, deadline: deadline)
            }
        }
    }

    // MARK: Stage 3

    /// - Parameter start: when the batch began, if its answers are timed; otherwise 0.
    @inline(__always)
    private func answer(
        _ index: Int,
        _ request: UnsafePointer<RequestFrame>,
        since start: UInt64,
        now: UInt64,
        output: OutputBuffer
    ) {
        guard start > 0 else { return answer(index, request, now: now, output: output) }
        let held = output.count
        answer(index, request, now: now, output: output)
        // Otherwise it is answered later.
        if output.count > held { meter.time(request.pointee.method, since: start) }
    }

    private func answer(_ index: Int, _ request: UnsafePointer<RequestFrame>, now: UInt64, output: OutputBuffer) {
        let refusal: Refusal?
        switch staged.kinds[index] {
        case .get:
            meter.count(.get)
            let (get, target) = (staged.gets + index, staged.targets + index)
            refusal = answer(get, at: target, request, now: now, output: output)
        case .mutation:
            meter.count(request.pointee.method)
            let (mutation, target) = (staged.mutations + index, staged.targets + index)
            refusal = answer(mutation, at: target, request, now: now, output: output)
        case .cold:
            // A caller that asks in this way waits for the end.
            if let rest = answerCold(request.pointee, now: now, output: output) {
                while !rest.step(now: now, output: output) {}
            }
            refusal = nil
        case .refused:
            meter.count(request.pointee.method)
            refusal = staged.refusals[index]
        }
        guard let refusal else { return }
        let error = refusal.error(method: request.pointee.method, node: node, now: now)
        meter.fail(request.pointee.method, error.code)
        writer.error(request.pointee.requestID, error, to: output)
    }

    private func mayCall(_ method: Method, _ connection: UInt64) -> Bool {
        if !method.isForMembers || method == .introduce || peers.contains(connection) { return true }
        return method == .recover && operators.contains(connection)
    }

    private func answerCold(_ request: RequestFrame, now: UInt64, output: OutputBuffer) -> (any LongAnswer)? {
        meter.count(request.method)
        do throws(RPCError) {
            guard let method = coldMethods[request.method] else {
                throw Refusal.unknownMethod.error(method: request.method, node: node, now: now)
            }
            if !mayCall(request.method, request.connection) {
                throw Refusal.notPeer.error(method: request.method, node: node, now: now)
            }
            return try method.answer(self, request, now: now, output)
        } catch {
            meter.fail(request.method, error.code)
            writer.error(request.requestID, error, to: output)
            return nil
        }
    }
}
