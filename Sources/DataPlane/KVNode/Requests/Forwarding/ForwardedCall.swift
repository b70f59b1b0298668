import KVCore
import KVReplica
import KVServerProtocol
import KVWire

/// A request that the `Forwarder` sends to its shard's primary, and the state of its attempts.
///
/// The request stays encoded as the caller has sent it. Each attempt appends the fields that the node sets, and
/// Protocol Buffers lets the last occurrence of a field win. The node must have decoded the payload before: an
/// incomplete last field would take the appended bytes as its own.
///
/// One thread at a time owns a call: the one that has created it, or that has ended its last wait.
final class ForwardedCall: @unchecked Sendable {
    /// Who has chosen the id by which the primary recognizes a retry (rule S5 of docs/internals/replication.md).
    enum Identity {
        /// A read needs no id.
        case read
        /// The id is part of the payload.
        case caller
        /// The caller has sent no id, so only this node can retry the write. It is nil until the first attempt.
        case node(CallID?)
    }

    /// The only request that is decoded, because its wait and its age differ between its attempts.
    struct Lock {
        let request: LockRequest
        /// The time to which the request's wait and age refer.
        let start: MonotonicTime
    }

    /// Takes the place of a client's missing address. An empty string would not override one that the client has sent.
    private static let unknownHost = "unknown"
    /// Enough for the fields of an attempt, so that the payload is allocated once.
    private static let attemptBytes = 256

    let method: Method
    let origin: Forwarder.Origin
    let lock: Lock?
    var identity: Identity
    /// Whether an earlier attempt of a write may have been executed, or may still be.
    var isInDoubt = false
    var lastError: RPCError?
    /// The RESPONSE frame of a Run that this node has executed as the primary. Its entry omits the replies (S5).
    var keptFrame: [UInt8] = []
    /// The view in which the last attempt was made, and the number of attempts in that view.
    private(set) var view = View.Number.none
    var attemptCount = 0
    /// How long the last failed attempt has taken, in milliseconds.
    var roundTripMilliseconds: UInt64 = 0

    private let clientHost: String
    /// The envelope and the request, followed by the fields of the last attempt.
    private var payload: [UInt8] = []
    private let constantBytes: Int

    /// - Parameters:
    ///   - request: the encoded request. It is empty for a Lock.
    ///   - clientHost: the address of the caller, which the primary's slow log shows for a Run.
    init(
        _ method: Method,
        _ request: UnsafeRawBufferPointer,
        identity: Identity,
        clientHost: String = "",
        lock: Lock? = nil,
        for origin: Forwarder.Origin
    ) {
        self.method = method
        self.origin = origin
        self.identity = identity
        self.clientHost = clientHost.isEmpty ? Self.unknownHost : clientHost
        self.lock = lock
        let hasNodeCall = if case .node = identity { true } else { false }
        payload.reserveCapacity(Envelope.bytes(for: origin.caller) + request.count + Self.attemptBytes)
        Envelope.begin(for: origin.caller, hasNodeCall: hasNodeCall, in: &payload)
        payload.append(contentsOf: request)
        constantBytes = payload.count
    }

    convenience init(_ lock: Lock, identity: Identity, for origin: Forwarder.Origin) {
        self.init(.lock, UnsafeRawBufferPointer(start: nil, count: 0), identity: identity, lock: lock, for: origin)
    }

    /// The memory that the call holds, and that its response is expected to take.
    var heldBytes: Int {
        origin.bytes + Envelope.bytes(for: origin.caller) + keptFrame.count
            + (lock.map { $0.request.key.count + $0.request.owner.count } ?? 0)
    }
    var isWrite: Bool { if case .read = identity { false } else { true } }
    /// The id that this node has given to the write.
    var assignedID: CallID? { if case .node(let id) = identity { id } else { nil } }
    var mayBeResent: Bool { origin.bytes <= RequestCost.maxResentBytes }
    /// Whether the request is expensive or impossible to repeat.
    var isBulk: Bool { method == .getShardContents || isWrite && !mayBeResent }

    /// A later retry might get no answer in time, which would turn a clear refusal into an unknown outcome.
    var lastAttemptAt: MonotonicTime {
        attemptCount == 0 ? origin.deadline : origin.deadline.earlier(by: min(25 + 4 * roundTripMilliseconds, 150))
    }

    func countAttempt(in view: UInt64) {
        attemptCount = exchange(&self.view, with: view) == view ? attemptCount + 1 : 1
    }

    /// Returns the request of the attempt that was counted last. It names a view, so that its recipient does not
    /// forward it again. A new primary that does not know that view yet holds a write until it does.
    func request(now: MonotonicTime) -> EncodedRequest {
        payload.removeLast(payload.count - constantBytes)
        if let lock {
            var request = lock.request
            let elapsed = Int(now.milliseconds(since: lock.start))
            request.waitMilliseconds = max(0, request.waitMilliseconds - elapsed)
            request.ageMilliseconds += elapsed
            request.view = view
            request.call = assignedID ?? request.call
            payload.append(encoding: request)
        } else {
            let view = isWrite ? view : View.Number.unknown
            let attempt: RunRequest.Attempt = assignedID == nil ? .relayed : isInDoubt ? .retry : .first
            method.appendAttempt(attempt, view: view, call: assignedID ?? .none, clientHost: clientHost, to: &payload)
        }
        return EncodedRequest(method: method, onBehalfOf: origin.caller.id, payload: payload)
    }
}
