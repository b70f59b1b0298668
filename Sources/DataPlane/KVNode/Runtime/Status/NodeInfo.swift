import KVCore
import KVMetadata
import KVReplica
import KVServerProtocol
import KVShardMap
import KVStatus
import KVWire
import Synchronization

/// The metadata and request metrics that a node reports to clients and operators. Replication does not depend on them.
final class NodeInfo: Sendable {
    let serverVersion: String
    /// The location of the registry, the cluster's metadata store.
    let registry: String
    let startedAt: MonotonicTime
    let load: Mutex<LoadHistory>
    /// Counts the calls that other threads answer for a loop.
    let sharedMeter: CallMeter
    private let loops = Mutex<[(meter: CallMeter, counts: RequestCounts)]>([])
    private let clock: @Sendable () -> StopwatchTime
    /// For each credential that was used: the sum of its calls and logins, and when that was last seen to grow.
    private let lastUses = Mutex<[UInt64: (count: Int, at: MonotonicTime)]>([:])
    let slowLog = SlowLog()
    let events = EventLog()
    private let samples = Mutex<[RequestSamples]>([])
    /// The cached JSON of the last shard map that a client requested, and that map's number.
    private let mapJSON = Mutex<(epoch: UInt64, text: [UInt8])>((0, []))

    init(
        serverVersion: String,
        registry: String,
        startedAt: MonotonicTime,
        clock: @escaping @Sendable () -> StopwatchTime
    ) {
        self.serverVersion = serverVersion
        self.registry = registry
        self.startedAt = startedAt
        self.clock = clock
        sharedMeter = CallMeter(isShared: true, clock: clock)
        load = Mutex(LoadHistory(now: startedAt))
    }

    /// Makes the meters of one loop. The totals include them.
    func makeMeters() -> (meter: CallMeter, counts: RequestCounts) {
        let new = (CallMeter(clock: clock), RequestCounts())
        loops.withLock { $0.append(new) }
        return new
    }

    var callTotals: [CallMeter.Total] {
        let meters = loops.withLock { $0.map(\.meter) } + [sharedMeter]
        return CallMeter.totals(of: meters, redisCommands: RedisSupport.commandNames)
    }

    private var tokenCounters: [(key: RequestCounts.Token, value: RequestCounts.TokenCounter)] {
        loops.withLock(\.self).flatMap(\.counts.tokenCounters)
    }

    var callsByToken: [String: Int] {
        tokenCounters.reduce(into: [:]) { $0[$1.key.name, default: 0] += $1.value.calls.load(ordering: .relaxed) }
    }

    /// Dates the uses of credentials since the last call, so that no request has to read a clock for that.
    func noteTokenUse(now: MonotonicTime) {
        lastUses.withLock { lastUses in
            var counts: [UInt64: Int] = [:]
            for (token, counter) in tokenCounters {
                counts[token.credential, default: 0] +=
                    counter.calls.load(ordering: .relaxed) + counter.logins.load(ordering: .relaxed)
            }
            for (credential, count) in counts where count > lastUses[credential]?.count ?? 0 {
                lastUses[credential] = (count, now)
            }
        }
    }

    /// Reports on each credential of the server's file, and on each revoked one.
    func tokenUses(of rules: AccessRules, now: MonotonicTime) -> [TokenUse] {
        noteTokenUse(now: now)
        var connections: [UInt64: Int] = [:]
        for (token, counter) in tokenCounters {
            connections[token.credential, default: 0] += counter.connections.load(ordering: .relaxed)
        }
        let lastUses = lastUses.withLock { $0 }
        let inForce = rules.current
        return Set(rules.listed.credentialIDs + inForce.revoked.map(\.id)).sorted().map { credential in
            TokenUse(
                credential: credential,
                ageMilliseconds: lastUses[credential].map { max(1, now.milliseconds(since: $0.at)) } ?? 0,
                connections: connections[credential] ?? 0,
                isRevoked: inForce.hasRevoked(credential)
            )
        }
    }

    var internalRequests: [(method: String, count: Int)] {
        let counts = loops.withLock { $0.map(\.counts) }
        return Method.all.map { method, _ in (method.shortName, counts.reduce(0) { $0 + $1.internalCount(of: method) })
        }
    }

    /// Makes the samples of one thread. `reportRequests` includes them.
    func makeSamples() -> RequestSamples {
        let new = RequestSamples()
        samples.withLock { $0.append(new) }
        return new
    }

    /// Adds the sampled and the slow requests to `top`. Each thread reports separately, so a key or a client may get
    /// several rows.
    func reportRequests(in top: inout GetTopResponse, now: MonotonicTime) {
        for loop in samples.withLock(\.self) { loop.report(in: &top, now: now) }
        top.slowRequests = slowLog.requests(now: now)
    }

    /// Returns the map as JSON. The result is cached, because encoding a large map is slow.
    func json(of map: ShardMap, epoch: UInt64) -> [UInt8] {
        mapJSON.withLock { known in
            if known.epoch != epoch || known.text.isEmpty { known = (epoch, Array(map.json().utf8)) }
            return known.text
        }
    }
}
