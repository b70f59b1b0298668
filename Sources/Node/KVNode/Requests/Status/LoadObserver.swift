import KVCore
import KVMembership
import KVShard
import KVWire

/// Samples one event loop's client requests, and records the slow ones, for `shardkv top`.
struct LoadObserver {
    private let node: Node
    private let access: AccessControl
    private let runs: RunExecutor
    private let samples: RequestSamples
    private let slowLog: SlowLog
    private var schedule: SamplingSchedule
    /// How long the requests of this iteration have waited for the event loop, or 0 if the wait was negligible.
    var loopWaitMilliseconds: UInt64 = 0 { didSet { isLoopWaitNew = loopWaitMilliseconds > 0 } }
    /// Whether that wait has yet to be logged. The next client request represents the whole iteration in the slow log.
    private var isLoopWaitNew = false

    init(_ node: Node, access: AccessControl, runs: RunExecutor, seed: UInt64) {
        self.node = node
        self.access = access
        self.runs = runs
        samples = node.info.makeSamples()
        slowLog = node.info.slowLog
        schedule = SamplingSchedule(seed: seed)
    }

    /// Samples a request if one is due. Call it for every request.
    @inline(__always)
    mutating func note(
        _ request: UnsafePointer<NodeRequest>,
        _ command: @autoclosure () -> Command,
        now: MonotonicTime
    ) {
        if schedule.isDue() { sample(request.pointee, command(), now: now) }
        if isLoopWaitNew { noteLoopWait(of: request.pointee, command(), now: now) }
    }

    /// Logs a response that had to wait for replication, if the wait was long. Call it for every such response.
    @inline(__always)
    func note(_ answer: HeldAnswers.Released, of shard: Int, now: MonotonicTime) {
        let milliseconds = now.milliseconds(since: answer.held.heldAt)
        if milliseconds >= SlowLog.thresholdMilliseconds { noteSlow(answer, of: shard, milliseconds, now: now) }
    }

    mutating func maintain(now: MonotonicTime) { schedule.adapt(now: now) }

    @inline(never)
    private mutating func sample(_ request: NodeRequest, _ command: Command, now: MonotonicTime) {
        schedule.planNext()
        // Skip requests from other nodes, because the forwarding node has already counted them.
        if access.isMember(request.connection) { return }
        let client = access.name(of: request.connection)
        let weight = schedule.interval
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
    private mutating func noteLoopWait(of request: NodeRequest, _ command: Command, now: MonotonicTime) {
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
        let diskWait = answer.diskWaitMilliseconds ?? 0
        slowLog.add(
            Method(rawValue: answer.held.method),
            key: answer.key,
            from: access.name(of: answer.held.connection),
            milliseconds: milliseconds,
            waitedFor: 2 * loopWaitMilliseconds > milliseconds ? .loop : 3 * diskWait > milliseconds ? .disk : .replica,
            now: now
        )
    }

}
