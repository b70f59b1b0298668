package import KVCore
package import KVWire

/// A Set or a Delete.
package protocol MutationRequest: RequestMessage where Response == MutationResponse {
    var key: [UInt8] { get }
    /// The number of the view by which the primary was found.
    var view: UInt64 { get set }
    /// The same in every retry, so that the server recognises them.
    var version: Version { get set }
    var condition: WriteCondition { get }
    /// How long ago the call began, if an earlier attempt may have been executed; else 0.
    var inDoubtMilliseconds: UInt32 { get set }
    /// 0 = never expires.
    var ttlMilliseconds: Int64 { get }
    /// Fills in when the value expires.
    /// - Parameter now: milliseconds since 1970.
    mutating func setDeadline(now: UInt64)
    /// The request as it leaves so long after its call began.
    func aged(byMilliseconds elapsed: UInt64) -> Self
}

extension SetRequest: MutationRequest {
    package mutating func setDeadline(now: UInt64) {
        if expiresAt == 0 { expiresAt = TimeToLive.deadline(ttlMilliseconds: ttlMilliseconds, now: now) }
    }

    package func aged(byMilliseconds elapsed: UInt64) -> SetRequest {
        guard ttlMilliseconds > 0, elapsed > 0 else { return self }
        var request = self
        request.ttlMilliseconds = max(1, ttlMilliseconds - Int64(clamping: elapsed))
        return request
    }
}

extension DeleteRequest: MutationRequest {
    package var ttlMilliseconds: Int64 { 0 }
    package func setDeadline(now: UInt64) {}
    package func aged(byMilliseconds elapsed: UInt64) -> DeleteRequest { self }
}

/// What became of a write.
package enum WriteOutcome: Sendable, Hashable {
    /// All replicas have it, or something newer.
    case written(Version)
    /// The condition did not hold, and nothing was changed.
    /// - Parameter current: what is in place; `.none` = the key has no value.
    case conditionFailed(current: Version)
}
