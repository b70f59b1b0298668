internal import KVShardMap
internal import KVWire
internal import NIOCore
internal import Synchronization

/// One TCP connection to a node, shared by all callers.
///
/// Callers append their requests to one buffer under a lock. The first caller schedules one write of the whole buffer
/// on the event loop. The event loop parses all responses from one socket read, and then resumes their callers. So a
/// call needs no promise, and no task on the event loop.
///
/// ```
/// connecting ──HELLO──▶ open ──GOAWAY or `retire`──▶ draining ──last answer──▶ ended
///      └───────────────────┴──── failure, `end` ────────┴──────────────────────▶ ended
/// ```
/// HELLO is the server's handshake frame. Requests are accepted only in the phase `open`, so a node that has sent no
/// HELLO has executed no request.
final class NodeConnection: Sendable {
    /// The errors are boxed, so that the usual outcome is small.
    enum Outcome: Sendable {
        case reply(ResponseReader.Frame)
        indirect case failed(RPCError)
        /// The request was not sent, because this connection is closing. It may be retried on another connection.
        indirect case unsent(RPCError)
        /// The request was not sent, because the server's HELLO has not arrived. A wait for HELLO ends like this when
        /// the handshake is late.
        case tooEarly
        /// The caller has stopped waiting, and the answer may still come.
        case late(LateCall)
    }

    /// Receives a call's outcome once, on any thread. No lock is held then.
    enum Completion: Sendable {
        /// The waiting task. The continuation is unchecked, which saves two objects. It is resumed only once, because
        /// the thread that ends a call first removes it from the table.
        case task(UnsafeContinuation<Outcome, Never>)
        case handler(@Sendable (Outcome) -> Void)
        /// The task has stopped waiting. The `LateCall` keeps the outcome until the caller asks for it.
        case late(LateCall)

        func callAsFunction(_ outcome: Outcome) {
            switch self {
            case .task(let continuation): continuation.resume(returning: outcome)
            case .handler(let handle): handle(outcome)
            case .late(let call): call.end(outcome)
            }
        }
    }

    /// A pending call, which waits for its response or for the server's HELLO.
    struct Call {
        var completion: Completion
        let deadline: Int64
        /// When the waiting task is resumed with `late` if there is no response yet, or `never`.
        var leavesAt: Int64
        /// The offset of its request in the connection's output. A call that waits for HELLO has `notAppended`.
        let position: UInt64

        static let notAppended = UInt64.max
        static let never = Int64.max

        var isAppended: Bool { position != Self.notAppended }
    }

    enum Phase {
        case connecting
        case open(maxPayloadBytes: Int)
        case draining(RPCError)
        case ended(RPCError)
    }

    /// The events that the connection reports to its owner. All but `suspect` come at most once.
    enum Notice {
        case reached(Hello)
        /// The server is late with its answer to a PING.
        case suspect
        /// The connection accepts no new calls.
        case unusable(hadHello: Bool, RPCError)
        case ended
    }

    struct State: ~Copyable {
        var phase = Phase.connecting
        var dials = Dials()
        /// The channel on which the server has answered.
        var channel: (any Channel)?
        var calls = SlotTable<Call>()
        /// The unwritten bytes are `queue`, and then `output`. Callers append to `output`.
        var queue: [ByteBuffer] = []
        var output = ByteBuffer()
        /// Whether a flush is scheduled or paused. A flush writes the unwritten bytes and sets the timer.
        var isFlushScheduled = false
        /// The total number of bytes appended by callers, passed to the channel, and written to the socket.
        var appended: UInt64 = 0
        var flushed: UInt64 = 0
        var written: UInt64 = 0
        /// When the timer must fire. If `isTimerDue` is true, the next flush sets it.
        var timerAt = Int64.max
        var isTimerDue = false
        /// The timer that was set last.
        var timer: NIOScheduledCallback?
        var liveness = Liveness()
    }

    let node: String
    let endpoint: NodeAddress
    let options: ConnectionOptions
    let eventLoop: any EventLoop
    let state = Mutex(State())
    /// Whether the server's HELLO has been accepted.
    let hasHello = Atomic(false)
    /// Whether the connection goes through a gateway (such as a load balancer) and has reached a node other than
    /// `node`. That node must then route the requests.
    let isRouted = Atomic(false)
    let notify: @Sendable (NodeConnection, Notice) -> Void

    init(
        node: String,
        endpoint: NodeAddress,
        options: ConnectionOptions,
        eventLoop: any EventLoop,
        notify: @escaping @Sendable (NodeConnection, Notice) -> Void
    ) {
        self.node = node
        self.endpoint = endpoint
        self.options = options
        self.eventLoop = eventLoop
        self.notify = notify
    }

    /// Whether the connection has left the phase `connecting`, so that a call need not wait for HELLO. It is also true
    /// when the connection is draining or has ended.
    var isOpen: Bool {
        state.withLock { if case .connecting = $0.phase { false } else { true } }
    }

    /// Whether the handshake has outlasted the connect timeout.
    var wasLate: Bool { state.withLock { $0.dials.latest > 0 } }

    /// The error for a request that must reach `node` itself, on a connection that has reached another node.
    var notRoutable: RPCError {
        let message = "only \(node) itself can answer this, but another node answers at \(endpoint): connect to \(node)"
        return RPCError(.failedPrecondition, message)
    }

    /// The time in milliseconds, on the clock of the deadlines.
    static var now: Int64 { Int64(NIODeadline.now().uptimeNanoseconds / 1_000_000) }
}

extension NodeConnection.Outcome {
    /// Converts the outcome of a call on an open connection into its response or error.
    func result<Request: RequestMessage>(of type: Request.Type) -> Result<Request.Response, RPCError> {
        switch self {
        case .reply(let frame):
            guard frame.isOK else { return .failure(frame.error) }
            do throws(RPCError) { return .success(try frame.decode(Request.Response.self)) } catch {
                return .failure(error)
            }
        case .failed(let error), .unsent(let error): return .failure(error)
        case .tooEarly, .late: preconditionFailure("the connection was open, and this is the end")
        }
    }
}
