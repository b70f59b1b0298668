internal import Glibc
internal import KVCore
package import KVMetadata
package import KVServerProtocol
package import KVShardMap
package import KVTLS
package import KVWire
internal import Synchronization

/// Sends requests to other nodes, on connections that live in the server's loops.
///
/// A request from a loop's thread uses that loop's connections, and is written at the end of the loop's iteration. A
/// request from any other thread goes through the first loop, and so does every heartbeat and Gather. The completion
/// runs on the thread of that loop, and never inside `send`. After the server has stopped, no completion runs.
package final class Dialer: Sendable {
    /// The request that authenticates a new connection, and a check of its response, which returns nil if it is valid.
    package typealias Introduction = (request: IntroduceRequest, fault: @Sendable (IntroduceResponse) -> RPCError?)

    package struct Options: Sendable {
        /// The timeout for the TCP connection, and for a request's wait until the peer has authenticated.
        package var connectTimeoutMilliseconds: UInt64 = 1000
        /// How long a request waits for its traffic class's new connection, before it takes one that is open.
        package var detourMilliseconds: UInt64 = 100
        /// How often the spare connection to a node is replaced. A failed attempt is repeated five times as soon.
        package var renewalMilliseconds: UInt64 = 5000
        /// How long a peer that owes responses may transfer no bytes before its connection is closed.
        package var silenceMilliseconds: UInt64 = 5000
        /// Replaces `silenceMilliseconds` while TCP reports packet loss on the connection.
        package var lossMilliseconds: UInt64 = 400
        /// The limit on a connection's unsent bytes. Above it, new requests fail.
        package var maxQueuedBytes = 256 << 20
        /// Nil if connections are not encrypted. A node's certificate must be for the node's name.
        package var credentials: TLSCredentials?
        /// A word that all nodes of the cluster put into their TLS hello, so that their handshakes need not wait behind
        /// those of clients. It may be empty.
        package var mark = ""
        /// Checks from a server's HELLO that it is the intended node, and returns the authentication request to send,
        /// if any. An error closes the connection before any request is sent.
        package var welcome: @Sendable (_ node: String, Hello) throws(RPCError) -> Introduction? = { _, _ in nil }

        package init() {}
    }

    private struct State {
        var addresses: [String: NodeAddress] = [:]
        var wrongPeers: [String: (message: String, seenAt: LoopTime)] = [:]
        var failingDials: [String: (message: String, times: ClosedRange<LoopTime>)] = [:]
        /// The requests that the first loop sends for other threads.
        var queued: [any DialedRequest] = []
        var firstLoop: LoopMailbox?
        var pingRequestedAt = LoopTime.zero
    }

    /// How long a failed attempt stays in `wrongPeers`.
    private static let wrongPeerMilliseconds: UInt64 = 3000
    private static let pingIntervalMilliseconds: UInt64 = 250

    /// Holds the `LoopDialer` of a loop's thread.
    static let threadKey = {
        var key = pthread_key_t()
        pthread_key_create(&key, nil)
        return key
    }()

    let options: Options
    /// Incremented when there are new addresses, requests or pings for the loops, so that they can poll without a lock.
    let revision = Atomic(1)
    private let state = Mutex(State())

    package init(options: Options = Options()) { self.options = options }

    /// Replaces the addresses of all nodes. A connection to an outdated address closes once its pending requests are
    /// answered.
    package func update(_ addresses: [String: NodeAddress]) {
        state.withLock { $0.addresses = addresses }
        revision.add(1, ordering: .releasing)
    }

    /// The errors, by node, of recent connection attempts that reached the wrong peer or failed in TLS.
    package var wrongPeers: [String: String] {
        let now = Self.now
        return state.withLock { $0.wrongPeers }.compactMapValues {
            $0.seenAt + Self.wrongPeerMilliseconds > now ? $0.message : nil
        }
    }

    /// The errors, by node, of new connections that keep failing while the node answers heartbeats on an open one.
    package var failingDials: [String: String] {
        let now = Self.now
        return state.withLock { $0.failingDials }.compactMapValues { message, times in
            let isRepeated = times.lowerBound + options.renewalMilliseconds / 10 <= times.upperBound
            return isRepeated && now < times.upperBound + options.renewalMilliseconds + options.silenceMilliseconds
                ? message : nil
        }
    }

    /// Sends a request. It fails with DEADLINE_EXCEEDED after its timeout, and with UNAVAILABLE when the node cannot be
    /// reached or the connection closes. The reason is `indeterminate` if the node may have executed it.
    @specialized(where Request == AppendEntriesRequest)
    package func send<Request: RequestMessage>(
        _ request: Request,
        to node: String,
        timeoutMilliseconds: UInt32,
        _ completion: @escaping @Sendable (Result<Request.Response, RPCError>) -> Void
    ) {
        send(TypedRequest(request, to: node, deadline: Self.now + UInt64(timeoutMilliseconds), completion))
    }

    /// Like the other `send`, for a request that is encoded already.
    package func send(
        _ request: EncodedRequest,
        to node: String,
        timeoutMilliseconds: UInt32,
        _ completion: @escaping EncodedRequest.Completion
    ) {
        send(ForwardedRequest(request, to: node, deadline: Self.now + UInt64(timeoutMilliseconds), completion))
    }

    private func send(_ request: any DialedRequest) {
        if let pointer = pthread_getspecific(Self.threadKey) {
            let loop = Unmanaged<LoopDialer>.fromOpaque(pointer).takeUnretainedValue()
            if loop.shared === self { return loop.send(request) }
        }
        queue(request)
    }

    /// Has each loop ping its idle forwarding connections in its next iteration, at most four times a second.
    ///
    /// After an outage, a node refuses the first writes on an older connection, because they may be retransmissions
    /// (rule S11 of docs/internals/replication.md). A ping shows it that no old request is left on that connection.
    package func pingForwardingConnections() {
        let now = Self.now
        let isDue = state.withLock { state in
            guard now >= state.pingRequestedAt + Self.pingIntervalMilliseconds else { return false }
            state.pingRequestedAt = now
            return true
        }
        if isDue { revision.add(1, ordering: .releasing) }
    }

    // MARK: For the loops

    static var now: LoopTime { .now }

    var addresses: [String: NodeAddress] { state.withLock { $0.addresses } }
    var pingRequestedAt: LoopTime { state.withLock { $0.pingRequestedAt } }

    func attach(firstLoop: LoopMailbox) { state.withLock { $0.firstLoop = firstLoop } }

    /// Has the first loop send a request.
    func queue(_ request: any DialedRequest) {
        let loop = state.withLock { state in
            state.queued.append(request)
            return state.firstLoop
        }
        revision.add(1, ordering: .releasing)
        loop?.wake()
    }

    /// - Parameter failure: nil if the attempt has succeeded, or heartbeats fail too.
    func noteDial(of node: String, failingBesideHeartbeats failure: RPCError?) {
        let now = Self.now
        state.withLock { state in
            let since = state.failingDials[node]?.times.lowerBound ?? now
            state.failingDials[node] = failure.map { ($0.message, since...now) }
        }
    }

    func takeQueued() -> [any DialedRequest] { state.withLock { exchange(&$0.queued, with: []) } }

    /// - Parameter failure: nil if the node was reached.
    func noteAttempt(at node: String, failure: RPCError?) {
        let now = Self.now
        state.withLock { $0.wrongPeers[node] = failure.flatMap { $0.reason == .wrongPeer ? ($0.message, now) : nil } }
    }
}
