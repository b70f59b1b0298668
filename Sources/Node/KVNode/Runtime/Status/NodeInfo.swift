import KVCluster
import KVCore
import KVSharding
import KVWire
import Synchronization

/// The metadata and request metrics that a node reports to clients and operators. Replication does not depend on them.
final class NodeInfo: Sendable {
    let serverVersion: String
    /// The location of the registry, the cluster's metadata store.
    let registry: String
    let startedAt: MonotonicTime
    let load: Mutex<LoadHistory>
    private let meters = Mutex<[RequestMeter]>([])
    let slowLog = SlowLog()
    private let samples = Mutex<[RequestSamples]>([])
    /// The cached JSON of the last shard map that a client requested, and that map's number.
    private let mapJSON = Mutex<(epoch: UInt64, text: [UInt8])>((0, []))

    init(serverVersion: String, registry: String, startedAt: MonotonicTime) {
        self.serverVersion = serverVersion
        self.registry = registry
        self.startedAt = startedAt
        load = Mutex(LoadHistory(now: startedAt))
    }

    /// Makes the meter of one thread. `requestTotals` includes it.
    func makeMeter(clock: @escaping @Sendable () -> StopwatchTime) -> RequestMeter {
        let meter = RequestMeter(clock: clock)
        meters.withLock { $0.append(meter) }
        return meter
    }

    var requestTotals: [RequestMeter.Total] { RequestMeter.totals(meters.withLock(\.self)) }

    var requestsByToken: [String: Int] {
        meters.withLock(\.self).reduce(into: [:]) { $0.merge($1.requestsByToken, uniquingKeysWith: +) }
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
