import KVCluster
import KVCore
import KVWire
import Synchronization

/// A node's latest slow requests. It keeps the slowest one of each second, so a long stall is not pushed out at once.
final class SlowLog: Sendable {
    enum Cause: String {
        /// The event loop had other work.
        case loop
        /// Another replica had not confirmed a write.
        case replica
        /// A disk of this node or of another replica had not flushed a write.
        case disk
    }

    /// A request that takes this long is slow.
    static var thresholdMilliseconds: UInt64 { 10 }
    private static let capacity = 32

    private let entries = Mutex<[(at: MonotonicTime, request: GetTopResponse.SlowRequest)]>([])
    /// The newest entry's second and duration, so that `wants` can reject faster requests without taking the lock.
    private let newestSecond = Atomic<UInt64>(0)
    private let newestMilliseconds = Atomic<UInt64>(0)

    /// Whether a request of this duration belongs in the log.
    @inline(__always)
    func wants(milliseconds: UInt64, now: MonotonicTime) -> Bool {
        milliseconds >= Self.thresholdMilliseconds
            && (milliseconds > newestMilliseconds.load(ordering: .relaxed)
                || now.milliseconds / 1000 != newestSecond.load(ordering: .relaxed))
    }

    func add(
        _ method: Method,
        key: UnsafeRawBufferPointer,
        from client: ClientName,
        milliseconds: UInt64,
        waitedFor cause: Cause,
        now: MonotonicTime
    ) {
        let request = GetTopResponse.SlowRequest(
            method: method.shortName,
            key: Array(key.prefix(RequestSamples.keyBytes)),
            token: client.token,
            address: client.host,
            durationMilliseconds: milliseconds,
            waitedFor: cause.rawValue
        )
        entries.withLock { entries in
            let second = now.milliseconds / 1000
            if newestSecond.exchange(second, ordering: .relaxed) == second { _ = entries.popLast() }
            newestMilliseconds.store(milliseconds, ordering: .relaxed)
            entries = entries.suffix(Self.capacity - 1) + [(now, request)]
        }
    }

    func requests(now: MonotonicTime) -> [GetTopResponse.SlowRequest] {
        entries.withLock(\.self).map { entry in
            var request = entry.request
            request.ageMilliseconds = now.milliseconds(since: entry.at)
            return request
        }
    }
}
