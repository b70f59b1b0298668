internal import CLinux
internal import Glibc
internal import KVCore
internal import KVMetadata
internal import KVServerProtocol
internal import KVShardMap
internal import KVWire

/// An outgoing connection from one event loop to another node. Reading is never paused. No request is sent before the
/// peer has authenticated.
final class DialedConnection {
    enum Phase {
        case resolving
        case connecting
        /// The handshake is under way: TLS, the preface and HELLO.
        case greeting
        case introducing(fault: (IntroduceResponse) -> RPCError?)
        case open
        case ended
    }

    /// The record of a request that is buffered in `output` or was sent. Its index in `slots` is its request id.
    struct Slot {
        /// Nil if the slot is free, or if its request has timed out. In that case the slot stays reserved until the
        /// response arrives.
        var request: (any DialedRequest)?
        /// The request's sequence number on this connection, or -1 if the slot is free.
        var order = -1
    }

    let node: String
    let address: NodeAddress
    /// On whose account the other node serves the connection.
    let account: SchedulingAccount
    /// The traffic class that the connection serves, or has served last.
    var trafficClass: TrafficClass
    let token: UInt64
    unowned(unsafe) let loop: LoopDialer
    let lookup: HostLookup
    /// When the queued requests fail if the connection is still not open.
    var connectDeadline: LoopTime
    /// From this time on, requests wait for the connection to open only if they have no other way.
    var detourAt: LoopTime
    var phase = Phase.resolving
    /// The host's addresses that were not tried yet, and whether all those tried so far refused the connection.
    var untried: [[UInt8]] = []
    var isRefused = true
    var socket: Int32 = -1
    var interest = Epoll.writable
    var tls: TLSLayer?
    var maxPayloadBytes = 0
    /// Whether the connection has stopped accepting requests, and will close after the last response.
    var isRetired = false
    /// Whether the connection was retired for its silence, and takes requests again if it answers after all.
    var isSuspended = false

    /// Requests that wait until the connection is open.
    var waiting: [any DialedRequest] = []
    var slots: [Slot] = []
    var freeSlots: [Int] = []
    /// How many slots have a request.
    var pendingCount = 0
    /// How many requests were put into `output`, and how many of them may have reached the peer.
    var appendedCount = 0
    var flushedCount = 0
    let output = OutputBuffer(capacity: 64 << 10)
    /// When a request was last sent.
    var usedAt = Dialer.now
    /// The bytes at the start of `output` that the socket has taken.
    var sentBytes = 0
    /// The start of an incomplete frame.
    var input = ByteQueue()
    /// Since when the peer has owed a response or a handshake without any bytes moving. Nil if it owes nothing.
    var silentSince: LoopTime?
    /// No request times out before this time, because a large message is moving.
    var transferEndsAt = LoopTime.zero

    init(to node: String, at address: NodeAddress, trafficClass: TrafficClass, token: UInt64, loop: LoopDialer) {
        self.node = node
        self.address = address
        self.trafficClass = trafficClass
        account = trafficClass.account
        self.token = token
        self.loop = loop
        lookup = HostLookup(address, waking: loop.mailbox)
        connectDeadline = Dialer.now + loop.shared.options.connectTimeoutMilliseconds
        detourAt = Dialer.now + loop.shared.options.detourMilliseconds
        loop.planTimeout(at: connectDeadline)
    }

    deinit { if socket >= 0 { close(socket) } }

    var isOpen: Bool { if case .open = phase { true } else { false } }
    var isEnded: Bool { if case .ended = phase { true } else { false } }
    /// Whether the peer has answered all requests, including those that have timed out.
    var isIdle: Bool { freeSlots.count == slots.count }

    /// Stops accepting requests, and closes the connection once the pending ones are answered.
    func retire(_ error: RPCError) {
        isRetired = true
        loop.stopUsing(self)
        if pendingCount == 0 { end(error) }
    }

    /// Closes the socket, and fails all requests.
    func end(_ error: RPCError) {
        if isEnded { return }
        if !isOpen { loop.noteAttempt(of: self, failure: error) }
        phase = .ended
        closeSocket()
        failPending(error)
        loop.forget(self)
        for request in exchange(&waiting, with: []) { loop.divert(request, orFail: error) }
    }

    /// Gives up an attempt to connect that is no longer needed, and returns the requests that have waited for it.
    func abandon() -> [any DialedRequest] {
        phase = .ended
        closeSocket()
        loop.forget(self)
        return exchange(&waiting, with: [])
    }

    func failPending(_ error: RPCError) {
        var lost = error
        lost.reason = .indeterminate
        lost.message += "; the request may or may not have been executed"
        for (request, order) in takeRequests(where: { _ in true }) {
            loop.fail(request, order < flushedCount ? lost : error)
        }
    }

    func closeSocket() {
        guard socket >= 0 else { return }
        loop.mailbox.epoll.remove(socket)
        close(exchange(&socket, with: -1))
    }

    func unreachable(_ why: String, reason: Reason = .none) -> RPCError {
        RPCError(.unavailable, "\(address) cannot be reached: \(why)", reason: reason)
    }

    static func lost(_ failure: Int32) -> RPCError {
        RPCError(.unavailable, "the connection was lost: \(String(cString: strerror(failure)))")
    }

    static let closed = RPCError(.unavailable, "the connection was closed")
    static let notReached = RPCError(.deadlineExceeded, "timed out before the request was sent")
}
