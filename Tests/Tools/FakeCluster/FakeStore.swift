import KVCore
import KVWire

/// What the fake cluster holds: all replicas have the same.
struct FakeStore {
    private struct Record {
        let version: Version
        let value: [UInt8]
        /// By the nodes' clock; 0 = never.
        let expiresAt: UInt64
    }

    /// What a shard knows of a client.
    private struct Calls {
        var firstOpen: UInt64 = 0
        var results: [UInt64: MutationResponse] = [:]
    }

    private var records: [[UInt8]: Record] = [:]
    private var last = Version(view: View.Number.first, count: 0)
    /// By the shard, then by the client.
    private var calls: [Int: [UInt64: Calls]] = [:]
    /// The cutoff of all shards.
    private var cutoff: UInt64 = 0

    /// What a client may read at `clock`.
    func value(of key: [UInt8], clock: UInt64) -> [UInt8]? { record(of: key, clock: clock)?.value }

    /// - Parameter value: the new value, or nil to delete the key.
    mutating func put(_ key: [UInt8], _ value: [UInt8]?, expiresAt: UInt64 = 0) {
        last.rawValue += 1
        records[key] = value.map { Record(version: last, value: $0, expiresAt: expiresAt) }
    }

    /// All nodes start anew from their disks, which have no deduplication table.
    mutating func restart(clock: UInt64) { (calls, cutoff) = ([:], clock + 10_000) }

    func get(_ request: AskedRequest, clock: UInt64) -> GetResponse {
        guard let record = record(of: request.key, clock: clock) else { return GetResponse(wasFound: false) }
        guard request.withMetadata else { return GetResponse(value: record.value, wasFound: true) }
        return GetResponse(
            value: record.value,
            wasFound: true,
            ttlMillisecondsRemaining: TimeToLive.remainingMilliseconds(deadline: record.expiresAt, now: clock),
            version: record.version
        )
    }

    /// Answers a Set or a Delete as the primary does.
    mutating func write(_ request: AskedRequest, shard: Int, clock: UInt64) throws(RPCError) -> MutationResponse {
        let call = request.call
        if call.isNone { return execute(request, clock: clock) }
        var known = calls[shard]?[call.client] ?? Calls()
        if call.number >= known.firstOpen, let result = known.results[call.number] { return result }
        guard call.number >= known.firstOpen, call.began > cutoff, call.began <= max(clock + 5000, cutoff + 1) else {
            throw RPCError(
                .failedPrecondition,
                "shard \(shard) does not take this call",
                reason: .tooOld,
                serverTimeMilliseconds: clock,
                callCutoffMilliseconds: cutoff
            )
        }
        let result = execute(request, clock: clock)
        known.firstOpen = max(known.firstOpen, call.firstOpen)
        known.results[call.number] = result
        calls[shard, default: [:]][call.client] = known
        return result
    }

    private mutating func execute(_ request: AskedRequest, clock: UInt64) -> MutationResponse {
        let present = record(of: request.key, clock: clock)?.version ?? .none
        let wasFound = request.event == .delete && !present.isNone
        if request.condition?.holds(value: record(of: request.key, clock: clock)?.value, version: present) == false {
            return MutationResponse(isConditionFailed: true, version: present, wasFound: wasFound)
        }
        let expiresAt = TimeToLive.deadline(ttlMilliseconds: request.ttlMilliseconds, now: clock)
        put(request.key, request.value, expiresAt: expiresAt)
        return MutationResponse(version: request.withVersion ? last : .none, wasFound: wasFound)
    }

    private func record(of key: [UInt8], clock: UInt64) -> Record? {
        records[key].flatMap { TimeToLive.isExpired(deadline: $0.expiresAt, now: clock) ? nil : $0 }
    }
}
