extension TimeToLive {
    /// How far a deadline by another clock may be from this node's own, at most and as a part of the time to live.
    private static let toleranceMilliseconds: UInt64 = 1000
    private static let tolerancePart: UInt64 = 16

    /// The deadline of a value that has `ttlMilliseconds` left, by this node's clock. A deadline by another clock that
    /// is close to it is kept, so that replicas whose clocks agree have the same one. None is later than `latest`.
    ///
    /// - Parameters:
    ///   - stamped: milliseconds since 1970; 0 = there is none.
    ///   - ttlMilliseconds: 0 = `stamped` alone counts. Not negative.
    @inlinable @inline(__always)
    public static func deadline(stamped: UInt64, ttlMilliseconds: Int64, now: UInt64) -> UInt64 {
        if ttlMilliseconds == 0 { return min(stamped, latest) }
        let own = deadline(ttlMilliseconds: ttlMilliseconds, now: now)
        return min(latest, isClose(stamped, own, UInt64(ttlMilliseconds)) ? stamped : own)
    }

    @usableFromInline
    static func isClose(_ stamped: UInt64, _ own: UInt64, _ left: UInt64) -> Bool {
        let distance = stamped > own ? stamped - own : own - stamped
        return stamped != 0 && distance <= min(toleranceMilliseconds, left / tolerancePart)
    }
}
