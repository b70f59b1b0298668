/// Delays the next attempt to connect to an unreachable node. The delay is 20 ms, and doubles with each failure in a
/// row, up to 1 s. Times are in milliseconds of one clock.
struct ConnectBackoff {
    static let firstMilliseconds: Int64 = 20
    static let lastMilliseconds: Int64 = 1000

    private var failures = 0
    private(set) var retryAt: Int64 = .min

    mutating func failed(now: Int64) {
        let wait = min(Self.firstMilliseconds << Int64(min(failures, 6)), Self.lastMilliseconds)
        failures += 1
        retryAt = now + wait
    }

    mutating func succeeded() {
        self = ConnectBackoff()
    }
}
