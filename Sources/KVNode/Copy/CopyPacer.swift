import KVCore

/// Limits the rate of copies, so that they leave most of the machine to requests.
struct CopyPacer: Sendable {
    /// The rate limit, or 0 for no limit.
    let bytesPerSecond: Int
    /// When the rate limit has covered all bytes copied so far, in microseconds of the clock of `pause`.
    private var paidAt: UInt64 = 0

    init(bytesPerSecond: Int) { self.bytesPerSecond = bytesPerSecond }

    /// How long the next request has to wait, in milliseconds, after one that brought so many bytes.
    mutating func pause(after bytes: Int, now: MonotonicTime) -> UInt64 {
        guard bytesPerSecond > 0, bytes > 0 else { return 0 }
        let start = max(paidAt, now.milliseconds * 1000)
        paidAt = start + UInt64(bytes) * 1_000_000 / UInt64(bytesPerSecond)
        return (paidAt - now.milliseconds * 1000) / 1000
    }
}
