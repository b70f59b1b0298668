import KVCore

/// Remembers which memory limits have recently refused a write. Usage alone does not show that: a database with a limit
/// of 4 MiB refuses values of 1 MiB when it is 75% full.
struct MemoryRefusals {
    enum Limit: Hashable {
        case node
        case database(Int)
    }

    struct Usage {
        let bytes: Int
        /// The limit, or 0 if there is none.
        let limitBytes: Int

        var percent: Int { limitBytes == 0 ? 0 : 100 * bytes / limitBytes }
        /// Whether so little is free that ordinary writes are about to fail, even if none has been tried.
        var isExhausted: Bool { limitBytes - bytes < min(limitBytes / 100, 64 << 10) }
    }

    private static let retentionMilliseconds: UInt64 = 60_000

    private var latest: [Limit: (usage: Usage, at: MonotonicTime)] = [:]

    /// Records a refusal, unless over half of the memory is free, in which case the write is simply too large.
    mutating func record(_ limit: Limit, _ usage: Usage, now: MonotonicTime) {
        if usage.percent >= 50 { latest[limit] = (usage, now) }
    }

    /// Whether the limit has refused a write in the last minute. Raising it, or freeing 1% of it, resets that.
    func isRefusing(_ limit: Limit, _ usage: Usage, now: MonotonicTime) -> Bool {
        guard let refusal = latest[limit], now < refusal.at + Self.retentionMilliseconds else { return false }
        return usage.limitBytes > 0 && usage.limitBytes <= refusal.usage.limitBytes
            && refusal.usage.bytes - usage.bytes < usage.limitBytes / 100
    }
}
