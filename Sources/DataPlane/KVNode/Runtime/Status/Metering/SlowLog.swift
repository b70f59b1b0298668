import KVCore
import KVMetadata
import KVRedisKeys
import KVServerProtocol
import KVWire
import Synchronization

/// A node's latest slow calls. Those that have kept a loop busy are listed apart from those that have only waited, so
/// that the victims never push a culprit out.
final class SlowLog: Sendable {
    private struct Entries {
        var lastID = 0
        var culprits: [SlowCall] = []
        /// Only the slowest of each second, so that a long stall is not pushed out at once.
        var victims: [SlowCall] = []
    }

    /// A call that takes this long is slow.
    static var thresholdMilliseconds: UInt64 { 10 }
    private static let maxCulprits = 128
    private static let maxVictims = 32

    private let entries = Mutex(Entries())
    /// The newest victim's second and wait, so that `wants` can reject shorter waits without taking the lock.
    private let newestSecond = Atomic<UInt64>(0)
    private let newestMilliseconds = Atomic<UInt64>(0)

    /// Whether a wait of this duration belongs in the log.
    @inline(__always)
    func wants(milliseconds: UInt64, now: MonotonicTime) -> Bool {
        milliseconds >= Self.thresholdMilliseconds
            && (milliseconds > newestMilliseconds.load(ordering: .relaxed)
                || now.milliseconds / 1000 != newestSecond.load(ordering: .relaxed))
    }

    func add(_ call: SlowCall) {
        entries.withLock { entries in
            var call = call
            entries.lastID += 1
            call.id = entries.lastID
            if call.cause == .itself {
                entries.culprits = entries.culprits.suffix(Self.maxCulprits - 1) + [call]
                return
            }
            let second = call.endedAt.milliseconds / 1000
            if newestSecond.exchange(second, ordering: .relaxed) == second { _ = entries.victims.popLast() }
            newestMilliseconds.store(call.microseconds / 1000, ordering: .relaxed)
            entries.victims = entries.victims.suffix(Self.maxVictims - 1) + [call]
        }
    }

    /// The calls that have kept a loop busy, oldest first.
    var culprits: [SlowCall] { entries.withLock(\.culprits) }

    func requests(now: MonotonicTime) -> [GetTopResponse.SlowRequest] {
        entries.withLock { $0.culprits + $0.victims }.map { call in
            GetTopResponse.SlowRequest(
                method: call.command,
                key: (call.database.map(RecordSpace.aclPrefix) ?? []) + call.key,
                token: call.caller.token,
                address: call.caller.host,
                ageMilliseconds: now.milliseconds(since: call.endedAt),
                durationMilliseconds: call.microseconds / 1000,
                waitedFor: call.cause.rawValue
            )
        }
    }
}
