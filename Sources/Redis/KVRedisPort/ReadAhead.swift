internal import KVCore

/// A short period after a stall in which a connection reads its long pipeline without executing it.
///
/// A node refuses the writes of clients that have disconnected during a stall (rule S11 of
/// docs/internals/replication.md). If a pipeline has filled the socket's buffer, the close arrives only after the node
/// has read the rest.
struct ReadAhead {
    private static var durationMilliseconds: UInt64 { 300 }
    /// A connection whose pipeline has waited through a stall is served within this time afterwards.
    private static var latestStartMilliseconds: UInt64 { 1000 }

    private(set) var isActive = false
    /// When the period ends, or when the last one did.
    private var end = MonotonicTime.zero

    /// Returns how many bytes to read at most. By default, Linux buffers up to 4 MiB at the sender.
    static func maxBytes(memoryBudgetBytes: Int) -> Int { min(8 << 20, max(1 << 20, memoryBudgetBytes / 16)) }

    /// Begins the period, at most once for each stall.
    mutating func beginIfNeeded(stallEnd: MonotonicTime, now: MonotonicTime) {
        guard !isActive, stallEnd > end, now < stallEnd + Self.latestStartMilliseconds else { return }
        isActive = true
        end = now + Self.durationMilliseconds
    }

    mutating func advance(to now: MonotonicTime) {
        guard isActive, now >= end else { return }
        isActive = false
        end = now
    }
}
