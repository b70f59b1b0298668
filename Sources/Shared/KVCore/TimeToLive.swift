/// Converts between a time to live (TTL) and a deadline, which is the absolute time at which a value expires.
///
/// Deadlines and `now` are in milliseconds since 1970. A TTL or a deadline of 0 means that the value never expires.
public enum TimeToLive {
    /// The latest deadline that a stored record may have: the beginning of the year 2200, in milliseconds since 1970.
    /// The cap keeps arithmetic on stored times from overflowing.
    @inlinable public static var latest: UInt64 { 7_258_118_400_000 }

    /// Returns the deadline of a value written at `now`. A TTL of 0 gives 0 (never expires), and an overflow saturates
    /// at `UInt64.max`. The caller must reject a negative TTL first.
    @inlinable
    public static func deadline(ttlMilliseconds: Int64, now: UInt64) -> UInt64 {
        precondition(ttlMilliseconds >= 0, "a negative TTL is refused before a deadline is computed")
        if ttlMilliseconds == 0 { return 0 }
        let (expiryTime, didOverflow) = now.addingReportingOverflow(UInt64(ttlMilliseconds))
        return didOverflow ? .max : expiryTime
    }

    /// Whether a deadline has passed at `now`.
    @inlinable
    public static func isExpired(deadline: UInt64, now: UInt64) -> Bool {
        deadline != 0 && deadline <= now
    }

    /// Returns the time left until a deadline, from 1 to `Int64.max`, or 0 if the value never expires.
    /// A deadline in the past yields 1, so that an expired value is not mistaken for a permanent one.
    @inlinable
    public static func remainingMilliseconds(deadline: UInt64, now: UInt64) -> Int64 {
        if deadline == 0 { return 0 }
        if deadline <= now { return 1 }
        return Int64(min(deadline - now, UInt64(Int64.max)))
    }
}
