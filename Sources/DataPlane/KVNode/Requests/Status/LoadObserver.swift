import KVCore
import KVMembership
import KVReplica
import KVServerProtocol
import KVWire

/// Samples one event loop's client requests, and records the slow ones, for `shardkv top`.
struct LoadObserver {
    private let node: Node
    private let access: AccessControl
    private let needsTokens: Bool
    private let runs: RunExecutor
    private let samples: RequestSamples
    private let slowLog: SlowLog
    private var schedule: SamplingSchedule
    /// The connection that has brought the executor's current Run.
    private var runConnection: UInt64?
    /// The connection that has last asked for these samples. `top` would otherwise lead its own list.
    private var topConnection: UInt64?
    /// When a request has last kept the loop busy for long.
    private var busyPeriod = MonotonicTime.zero...MonotonicTime.zero

    init(_ loop: LoopContext, runs: RunExecutor, seed: UInt64) {
        node = loop.node
        access = loop.access
        needsTokens = loop.needsTokens
        self.runs = runs
        samples = node.info.makeSamples()
        slowLog = node.info.slowLog
        schedule = SamplingSchedule(seed: seed)
    }

    /// Samples a request if one is due. Call it for every request.
    @inline(__always)
    mutating func note(
        _ request: UnsafePointer<NodeRequest>,
        _ decoded: @autoclosure () -> DecodedRequest,
        begunAt: StopwatchTime,
        now: MonotonicTime
    ) {
        if schedule.isDue() { sample(request.pointee, decoded(), now: now) }
        let waited = begunAt.nanoseconds(since: request.pointee.call.startedAt) / 1_000_000
        if waited >= SlowLog.thresholdMilliseconds, slowLog.wants(milliseconds: waited, now: now) {
            log(request.pointee, decoded(), as: SlowCall(.loop, microseconds: 1000 * waited, endedAt: now))
        }
    }

    /// Records how long a request has kept the loop busy.
    @inline(__always)
    mutating func noteExecution(
        of request: UnsafePointer<NodeRequest>,
        _ decoded: @autoclosure () -> DecodedRequest,
        nanoseconds: UInt64,
        now: MonotonicTime
    ) {
        if request.pointee.method == .run { runConnection = request.pointee.connection }
        if request.pointee.method == .getTop, access.verdict(on: .getTop, of: request.pointee.connection) == .allowed {
            topConnection = request.pointee.connection
        }
        guard nanoseconds >= SlowLog.thresholdMilliseconds * 1_000_000 else { return }
        let endedAt = now + nanoseconds / 1_000_000
        busyPeriod = now...endedAt
        log(request.pointee, decoded(), as: SlowCall(.itself, microseconds: nanoseconds / 1000, endedAt: endedAt))
    }

    func charge(nanoseconds: UInt64, to connection: UInt64) {
        if connection == topConnection { return }
        samples.add(nanoseconds: nanoseconds, for: client(on: connection), now: node.environment.now)
    }

    /// Logs a response that had to wait for replication, if the wait was long. Call it for every such response.
    @inline(__always)
    func note(_ response: PendingResponses.Released, now: MonotonicTime) {
        let milliseconds = now.milliseconds(since: response.held.heldAt)
        if milliseconds >= SlowLog.thresholdMilliseconds { noteSlow(response, milliseconds, now: now) }
    }

    mutating func maintain(now: MonotonicTime) { schedule.adapt(now: now) }

    @inline(never)
    private mutating func sample(_ request: NodeRequest, _ decoded: DecodedRequest, now: MonotonicTime) {
        schedule.planNext()
        // Skip requests from other nodes, because the forwarding node has already counted them.
        if access.isMember(request.connection) { return }
        let client = access.name(of: request.connection)
        let weight = schedule.interval
        if case .run = decoded {
            return runs.forEachCommand { [samples] key, isWrite in
                let hash = RoutingHash.fingerprint(key)
                samples.add(key: key, hash: hash, isWrite: isWrite, from: client, weight: weight, now: now)
            }
        }
        let hash = decoded.location?.hashes.fingerprint ?? RoutingHash.fingerprint(decoded.key)
        samples.add(
            key: decoded.key,
            hash: hash,
            isWrite: request.method != .get,
            from: client,
            weight: weight,
            now: now
        )
    }

    /// The client for which a connection's last request was made, also if another node has forwarded it.
    private func client(on connection: UInt64) -> ClientName {
        var client = access.name(of: connection)
        if connection == runConnection, access.isMember(connection), !runs.clientHost.isEmpty {
            client.host = runs.clientHost
            if !needsTokens { client.token = Credentials().name }
        }
        return client
    }

    @inline(never)
    private func log(_ request: NodeRequest, _ decoded: DecodedRequest, as call: SlowCall) {
        if request.method.isForMembers || request.method == .introduce { return }
        var call = call
        let summary =
            if case .run = decoded { SlowCallSummary(runs) } else { SlowCallSummary(request.method, key: decoded.key) }
        summary.describe(in: &call)
        call.caller = client(on: request.connection)
        if request.caller.id != .unrestricted { call.caller.token = request.caller.name }
        slowLog.add(call)
    }

    @inline(never)
    private func noteSlow(_ response: PendingResponses.Released, _ milliseconds: UInt64, now: MonotonicTime) {
        guard slowLog.wants(milliseconds: milliseconds, now: now) else { return }
        let held = response.held
        let loopWait = busyPeriod.upperBound.milliseconds(since: max(busyPeriod.lowerBound, held.heldAt))
        let diskWait = response.diskWaitMilliseconds ?? 0
        let isLocal =
            2 * loopWait > milliseconds || node.context.timerGaps.explainsWait(milliseconds: milliseconds, now: now)
        let cause: SlowCall.Cause = isLocal ? .loop : 3 * diskWait > milliseconds ? .disk : .replica
        var call = SlowCall(cause, microseconds: 1000 * milliseconds, endedAt: now)
        SlowCallSummary(Method(rawValue: held.method), key: response.key, redis: held.redis).describe(in: &call)
        call.caller = access.name(of: held.call.connection)
        if held.caller.id != .unrestricted { call.caller.token = held.caller.name }
        slowLog.add(call)
    }
}
