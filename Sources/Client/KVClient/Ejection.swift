/// A circuit breaker that excludes ("ejects") a node from reads while it is unresponsive or returns errors. Times are
/// in milliseconds of one clock.
///
/// ```
/// well ──no answer, errors in a row, or an outlier──▶ ejected ──time over──▶ probed ──answer──▶ well
///                                                        ▲                     │
///                                                        └──longer───no answer─┘
/// ```
/// A probe is a single read that may use the ejected node. Other reads avoid the node while the probe is in flight.
package struct Ejection {
    package static let firstMilliseconds: UInt64 = 1000
    package static let longestMilliseconds: UInt64 = 30_000
    /// How long other reads keep avoiding the node after a probe has started.
    package static let probeMilliseconds: UInt64 = 500
    /// This many errors in a row eject a node. So does a single request that gets no response.
    package static let errorsInARow = 5

    package private(set) var isEjected = false
    /// When the ejected node may next be probed.
    package private(set) var until: UInt64 = 0
    /// The number of errors since the last answer or ejection.
    private(set) var errors = 0
    /// The number of ejections in a row. It is reset when the node has been healthy for as long as the longest
    /// ejection.
    private var count = 0
    private var wellSince: UInt64 = 0

    package init() {}

    package mutating func answered(now: UInt64) {
        errors = 0
        guard isEjected else { return }
        isEjected = false
        wellSince = now
    }

    /// - Parameter isSilence: whether the node did not respond at all, as opposed to returning an error.
    package mutating func failed(isSilence: Bool, now: UInt64) {
        errors += 1
        if isSilence || errors >= Self.errorsInARow { eject(now: now) }
    }

    package mutating func eject(now: UInt64) {
        // Ignore the failures of requests that were in flight when the node was ejected.
        if isEjected && now < until && !isProbed { return }
        if !isEjected && now >= wellSince + Self.longestMilliseconds { count = 0 }
        isEjected = true
        isProbed = false
        errors = 0
        until = now + min(Self.firstMilliseconds << UInt64(min(count, 16)), Self.longestMilliseconds)
        count += 1
    }

    private var isProbed = false

    /// Returns whether a read may use the node. If the node is ejected, an admitted read becomes the probe.
    package mutating func admit(now: UInt64) -> Bool {
        if !isEjected { return true }
        guard now >= until else { return false }
        isProbed = true
        until = now + Self.probeMilliseconds
        return true
    }
}
