import KVCore
import KVMembership
import KVWire

/// Notes for `shardkv top` what one loop does: a sample of its clients' requests, and the slow ones.
struct LoadObserver {
    private let node: Node
    private let access: AccessControl
    private let runs: RunExecutor
    private let samples: RequestSamples
    private let slowLog: SlowLog
    private var schedule: SamplingSchedule
    /// How long the requests of this pass have waited for the loop; 0 = not long.
    var loopWaitMilliseconds: UInt64 = 0 { didSet { isLoopWaitNew = loopWaitMilliseconds > 0 } }
    /// The next request of a client stands for all of this pass in the slow log.
    private var isLoopWaitNew = false

    init(_ node: Node, access: AccessControl, runs: RunExecutor, seed: UInt64) {
        (self.node, self.access, self.runs) = (node, access, runs)
        (samples, slowLog) = (node.info.makeSamples(), node.info.slowLog)
        schedule = SamplingSchedule(seed: seed)
    }

    /// To be called for each request.
    @inline(__always)
    mutating func note(
        _ request: UnsafePointer<RequestFrame>,
        _ command: @autoclosure () -> Command,
        now: MonotonicTime
    ) {
        if schedule.isDue() { sample(request.pointee, command(), now: now) }
        if isLoopWaitNew { noteLoopWait(of: request.pointee, command(), now: now) }
    }

    /// To be called for each answer that was held.
    @inline(__always)
    func note(_ answer: HeldAnswers.Released, of shard: Int, now: MonotonicTime) {
        let milliseconds = now.milliseconds(since: answer.held.heldAt)
        if milliseconds >= SlowLog.thresholdMilliseconds { noteSlow(answer, of: shard, milliseconds, now: now) }
    }

    mutating func maintain(now: MonotonicTime) { schedule.adapt(now: now) }

    @inline(never)
    private mutating func sample(_ request: RequestFrame, _ command: Command, now: MonotonicTime) {
        schedule.planNext()
        // The node that has forwarded a request counts it.
        if access.isMember(request.connection) { return }
        let (client, weight) = (access.name(of: request.connection), schedule.interval)
        if case .run = command {
            return runs.forEachCommand { [samples] key, isWrite in
                let hash = RoutingHash.fingerprint(key)
                samples.add(key: key, hash: hash, isWrite: isWrite, from: client, weight: weight, now: now)
            }
        }
        let hash = command.target?.place.fingerprint ?? RoutingHash.fingerprint(command.key)
        samples.add(
            key: command.key,
            hash: hash,
            isWrite: request.method != .get,
            from: client,
            weight: weight,
            now: now
        )
    }

    @inline(never)
    private mutating func noteLoopWait(of request: RequestFrame, _ command: Command, now: MonotonicTime) {
        if request.method.isForMembers { return }
        isLoopWaitNew = false
        let milliseconds = loopWaitMilliseconds
        guard slowLog.wants(milliseconds: milliseconds, now: now) else { return }
        let client = access.name(of: request.connection)
        slowLog.add(
            request.method,
            key: command.key,
            from: client,
            milliseconds: milliseconds,
            waitedFor: .loop,
            now: now
        )
    }

    @inline(never)
    private func noteSlow(_ answer: HeldAnswers.Released, of shard: Int, _ milliseconds: UInt64, now: MonotonicTime) {
        guard slowLog.wants(milliseconds: milliseconds, now: now) else { return }
        // A replica confirms a durable write only after its flush, so its heartbeats have to tell the disk's share.
        let diskWait = answer.diskWaitMilliseconds.map { max($0, slowestFlushMilliseconds(of: shard)) } ?? 0
        slowLog.add(
            Method(rawValue: answer.held.method),
            key: answer.key,
            from: access.name(of: answer.held.connection),
            milliseconds: milliseconds,
            waitedFor: 2 * loopWaitMilliseconds > milliseconds ? .loop : 3 * diskWait > milliseconds ? .disk : .replica,
            now: now
        )
    }

    private func slowestFlushMilliseconds(of shard: Int) -> UInt64 {
        let others = node.directory.publication(of: shard)?.others ?? []
        return UInt64(clamping: node.membership.read { others.map($0.flushMilliseconds(of:)).max() } ?? 0)
    }
}
