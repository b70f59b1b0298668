import KVCore

/// Decides which requests to shed, by how long they have waited. It does no I/O. Times are in milliseconds of a
/// monotonic clock.
///
/// After a burst or a short stall it is best to answer all requests. So, as in CoDel, shedding starts only when
/// requests have been late for a while: then they arrive faster than the server answers. In that state, a request is
/// shed when it has waited for a quarter of its timeout. The margin allows for the unmeasured time that it spent in the
/// socket's buffer: a response after the timeout would be wasted work.
struct LoadShedder {
    /// A request that has waited this long is late.
    static let targetMilliseconds: UInt64 = 10
    /// The loop is overloaded when late requests have kept occurring for this long. A gap of the same length without a
    /// late request ends the overload.
    static let intervalMilliseconds: UInt64 = 100
    private static let timeoutFactor: UInt64 = 4

    /// The wait after which an overloaded loop sheds a request, however long its timeout. With 0, nothing is shed.
    let maxWaitMilliseconds: UInt64
    private var lateSince = BusyTime.zero
    private var lateAt = BusyTime.zero

    init(maxWaitMilliseconds: UInt64) { self.maxWaitMilliseconds = maxWaitMilliseconds }

    /// Decides which requests to shed. Call it before handling requests that were read together.
    /// - Parameter waited: how long they have waited.
    /// - Returns: a limit. Requests with a timeout up to this value are shed.
    mutating func refusedTimeout(waited: UInt64, now: BusyTime) -> UInt32 {
        guard maxWaitMilliseconds > 0 else { return 0 }
        guard waited >= Self.targetMilliseconds else { return UInt32(waited) }
        if now.milliseconds(since: lateAt) >= Self.intervalMilliseconds { lateSince = now }
        lateAt = now
        guard now.milliseconds(since: lateSince) >= Self.intervalMilliseconds else { return UInt32(clamping: waited) }
        return waited >= maxWaitMilliseconds ? .max : UInt32(clamping: waited * Self.timeoutFactor)
    }
}
