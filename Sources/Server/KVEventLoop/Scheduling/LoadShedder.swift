import KVCore
import KVServerProtocol
import KVWire

/// Decides which of one caller's requests to refuse, by how long they have waited (`Connection.waitingSince`). It
/// does no I/O.
///
/// After a burst or a short stall it is best to answer all requests. So, as in CoDel, shedding starts only when
/// requests have been late for a while: then they arrive faster than the server answers. A request is late after half
/// of the longest wait, since many callers that each wait for their answer make a shorter queue stand too. In overload,
/// a request is refused when it has waited for a quarter of its timeout. The margin allows for the unmeasured time that
/// it spent in the client's buffers: a response after the timeout would be wasted work.
///
/// A failover is no overload: requests queue up while the node waits for new views and adopts them. So only the wait
/// since the last change of a view counts.
///
/// A refusal costs time too. Once refusals have taken a fifth of the caller's time, each connection gets one turn
/// for what it has sent, and only the rest is refused. A connection with a backlog gets no such turn. If refusals still
/// take more, the caller is *flooding*, and the scheduler stops reading from some of those connections.
struct LoadShedder {
    /// The caller is overloaded when its requests have been late for this long. The overload ends when they have been
    /// on time for as long.
    static let intervalMilliseconds: UInt64 = 100
    private static let timeoutFactor: UInt64 = 4
    /// A forwarded request has the timeout of one attempt, which is half of a Redis command's.
    private static let forwardedTimeoutFactor: UInt64 = 2
    /// Behind a full socket, the client's send buffer holds several times as many requests, whose wait is unmeasured.
    private static let backlogTimeoutFactor: UInt64 = 10
    /// For the same reason a backlog is late sooner, after this fraction of the longest wait.
    private static let backlogLateDivisor: UInt64 = 8
    private static let maxCreditNanoseconds = 20_000_000

    /// The wait after which a simple request of an overloaded caller is refused, however long its timeout. With 0,
    /// nothing is refused.
    private let maxWaitMilliseconds: UInt64
    private var lateSince: LoopTime?
    private var lateAt = LoopTime.zero
    /// The time that refusals may still take.
    private var creditNanoseconds = 0

    init(maxWaitMilliseconds: UInt64) { self.maxWaitMilliseconds = maxWaitMilliseconds }

    var isOverloaded: Bool { lateAt.milliseconds(since: lateSince ?? lateAt) >= Self.intervalMilliseconds }

    var isFlooding: Bool { creditNanoseconds == -Self.maxCreditNanoseconds && isOverloaded }

    /// Decides which requests to refuse. Call it before each turn.
    /// - Parameter waited: how long the turn's requests have waited, in milliseconds.
    /// - Parameter queued: the part of `waited` since the connection asked for a turn. The rest was spent in the
    ///   socket. It counts only relative to a request's timeout, because a bulk load also fills its socket.
    /// - Parameter isForwarded: whether another node has admitted them. They are then refused only by their timeouts,
    ///   because a refusal would waste that node's work.
    /// - Parameter isUnderWay: whether earlier requests of the same read have had a turn.
    /// - Parameter hasBacklog: whether the last read has left requests in the socket.
    /// - Parameter lastViewChange: is evaluated only for requests that are late.
    @inline(__always)
    mutating func shedding(
        waited: UInt64,
        queued: @autoclosure () -> UInt64 = .max,
        isForwarded: Bool = false,
        isUnderWay: Bool = false,
        hasBacklog: Bool = false,
        lastViewChange: @autoclosure () -> LoopTime = .zero,
        now: LoopTime
    ) -> Shedding {
        guard maxWaitMilliseconds > 0 else { return .none }
        let divisor = hasBacklog && !isForwarded ? Self.backlogLateDivisor : 2
        let isLate = divisor * waited >= maxWaitMilliseconds
        let counted = isLate ? min(waited, now.milliseconds(since: lastViewChange())) : waited
        guard divisor * counted >= maxWaitMilliseconds else {
            if now.milliseconds(since: lateAt) >= Self.intervalMilliseconds { lateSince = nil }
            return Shedding(timeouts: waited)
        }
        lateSince = lateSince ?? now
        lateAt = now
        guard isOverloaded, creditNanoseconds > 0 || isUnderWay || hasBacklog else {
            return Shedding(timeouts: waited)
        }
        let factor = isForwarded ? Self.forwardedTimeoutFactor : Self.timeoutFactor
        let timeouts = max(waited, counted * factor)
        guard counted >= maxWaitMilliseconds || hasBacklog, !isForwarded else { return Shedding(timeouts: timeouts) }
        if min(counted, queued()) >= maxWaitMilliseconds { return Shedding(timeouts: timeouts, allSimple: true) }
        return Shedding(timeouts: timeouts, timeoutsOfSimple: counted * Self.backlogTimeoutFactor)
    }

    /// Records a turn of the caller.
    /// - Parameter refusing: the part of `nanoseconds` in which requests were refused.
    /// - Parameter isDrained: whether nothing is left in the caller's queue or sockets.
    mutating func noteTurn(nanoseconds: UInt64, refusing: UInt64, isDrained: Bool) {
        let credit = creditNanoseconds + Int(nanoseconds / 5) - Int(refusing)
        creditNanoseconds = max(-Self.maxCreditNanoseconds, min(Self.maxCreditNanoseconds, credit))
        if isDrained { lateSince = nil }
    }
}
