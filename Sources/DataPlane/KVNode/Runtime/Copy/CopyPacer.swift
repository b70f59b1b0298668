import KVCore

/// Limits the rate of copies, so that they leave most of the machine to requests.
struct CopyPacer: Sendable {
    /// The rate limit, or 0 for no limit.
    let bytesPerSecond: Int
    /// The time at which the bytes copied so far would have finished at `bytesPerSecond`, in microseconds of the
    /// monotonic clock.
    private var paidAt: UInt64 = 0

    init(bytesPerSecond: Int) { self.bytesPerSecond = bytesPerSecond }

    /// Accounts for `bytes` just received, and returns how many milliseconds to wait before the next request.
    mutating func pause(after bytes: Int, now: MonotonicTime) -> UInt64 {
        guard bytesPerSecond > 0, bytes > 0 else { return 0 }
        let start = max(paidAt, now.milliseconds * 1000)
        paidAt = start + UInt64(bytes) * 1_000_000 / UInt64(bytesPerSecond)
        return (paidAt - now.milliseconds * 1000) / 1000
    }
}
