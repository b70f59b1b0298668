internal import Glibc
import KVCluster
internal import KVCore
internal import KVServing
internal import KVSharding
internal import KVWire
internal import Synchronization

/// The connections that one loop has made to other nodes. Only the loop's thread uses it.
final class LoopDialer {
    /// Each kind of request has a connection of its own, so that it never waits behind another kind. So has each
    /// caller, so that the other node can let the callers take turns.
    private struct Lane: Hashable {
        enum Kind { case heartbeats, replication, pages, waits, others }

        let kind: Kind
        let caller: CallerID

        init(_ request: any DialedRequest) {
            caller = request.caller
            kind =
                switch request.method {
                case .appendEntries, .reportFlushes: .replication
                case .heartbeat, .getCommits: .heartbeats
                case .gather, .getShardContents, .scan, .getTop: .pages
                default: request.method.mayWait ? .waits : .others
                }
        }

        var account: Account {
            switch kind {
            case .heartbeats, .replication: .replication
            // Shards are copied on the nodes' account, also in a cluster that has no tokens.
            case .pages where caller == .unrestricted: .caller(.nodes)
            case .pages, .waits, .others: .caller(caller)
            }
        }
    }

    private final class Peer {
        let address: NodeAddress
        var lanes: [Lane: DialedConnection] = [:]
        /// The connection of the lane `replication` too, which then needs no hashing.
        var replication: DialedConnection?
        var failedAttempts = 0
        /// The error of the last attempt to connect. Until `retryAt`, requests without a connection fail with it.
        var failure: (error: RPCError, retryAt: LoopTime)?

        init(_ address: NodeAddress) { self.address = address }
    }

    /// The epoll tokens of dialled connections have this bit, which no pointer has.
    static let tokenBit: UInt64 = 1 << 63
    /// The reconnect backoff, which doubles from the lower bound to the upper one.
    private static let backoffMilliseconds: ClosedRange<UInt64> = 10...250

    let shared: Dialer
    let mailbox: LoopMailbox
    let workspace: TLSWorkspace
    /// The read buffer that all outgoing connections of this loop share.
    let input = UnsafeMutableRawBufferPointer.allocate(byteCount: ClientSockets.bufferBytes, alignment: 64)
    private let isFirst: Bool
    @exclusivity(unchecked) private var revision = 0
    @exclusivity(unchecked) private var peers: [String: Peer] = [:]
    /// The open connections, by their epoll tokens.
    @exclusivity(unchecked) private var connections: [UInt64: DialedConnection] = [:]
    private var lastToken = LoopDialer.tokenBit
    /// The connections with requests that must be written at the end of this loop iteration.
    @exclusivity(unchecked) private var unflushed: [DialedConnection] = []
    /// Requests that have failed, and whose completions have yet to run.
    @exclusivity(unchecked) private var failed: [(request: any DialedRequest, error: RPCError)] = []
    /// When the next request or attempt to connect times out, by the monotonic clock.
    @exclusivity(unchecked) private var nextTimeout = LoopTime.max
    /// The connections that wait for a DNS lookup.
    @exclusivity(unchecked) private var resolving: [DialedConnection] = []

    /// Must be called on the loop's thread.
    init(_ shared: Dialer, mailbox: LoopMailbox, workspace: TLSWorkspace, isFirst: Bool) {
        self.shared = shared
        self.mailbox = mailbox
        self.workspace = workspace
        self.isFirst = isFirst
        pthread_setspecific(Dialer.threadKey, Unmanaged.passUnretained(self).toOpaque())
        if isFirst { shared.attach(firstLoop: mailbox) }
    }

    deinit {
        pthread_setspecific(Dialer.threadKey, nil)
        input.deallocate()
    }

    func send(_ request: any DialedRequest) {
        assert(mailbox.isCurrent, "other threads must use the Dialer")
        if shared.revision.load(ordering: .acquiring) != revision { follow() }
        route(request)
    }

    private func route(_ request: any DialedRequest) {
        guard let peer = peers[request.node] else {
            let message = "the shard map has no node \(request.node)"
            return fail(request, RPCError(.unavailable, message, retryAfterMilliseconds: 10))
        }
        let lane = Lane(request)
        if let connection = lane.kind == .replication ? peer.replication : peer.lanes[lane] {
            return connection.send(request)
        }
        if let failure = peer.failure, Dialer.now < failure.retryAt { return fail(request, failure.error) }
        lastToken += 1
        let connection = DialedConnection(
            to: request.node,
            at: peer.address,
            account: lane.account,
            token: lastToken,
            loop: self
        )
        peer.lanes[lane] = connection
        if lane.kind == .replication { peer.replication = connection }
        connections[lastToken] = connection
        connection.send(request)
        if !connection.connect() { resolving.append(connection) }
    }

    /// Fetches changed addresses, and requests that other threads have queued, from the shared `Dialer`.
    private func follow() {
        revision = shared.revision.load(ordering: .acquiring)
        let queued = isFirst ? shared.takeQueued() : []
        let addresses = shared.addresses
        for (name, peer) in peers where addresses[name] != peer.address {
            peers[name] = nil
            let error = RPCError(.unavailable, "the node has left \(peer.address)", reason: .draining)
            for connection in peer.lanes.values { connection.retire(error) }
        }
        for (name, address) in addresses where peers[name] == nil { peers[name] = Peer(address) }
        for request in queued { route(request) }
    }

    // MARK: The loop's pass

    func handle(token: UInt64, events: UInt32) { connections[token]?.handle(events: events) }

    /// Runs the completions of the requests that have failed or timed out.
    func completeFailed(now: LoopTime) {
        if shared.revision.load(ordering: .acquiring) != revision { follow() }
        if !resolving.isEmpty { resolving = exchange(&resolving, with: []).filter { !$0.connect() } }
        if now >= nextTimeout {
            nextTimeout = .max
            for connection in Array(connections.values) { connection.expire(now: now) }
        }
        if failed.isEmpty { return }
        for (request, error) in exchange(&failed, with: []) { request.complete(.failure(error)) }
    }

    /// Writes the requests queued in this loop iteration, with one system call for each connection.
    func flush() {
        if unflushed.isEmpty { return }
        for connection in unflushed { connection.flush() }
        unflushed.removeAll(keepingCapacity: true)
    }

    /// The latest time at which the event loop must wake up for this dialer.
    var nextPass: LoopTime { failed.isEmpty && unflushed.isEmpty ? nextTimeout : .zero }

    // MARK: For the connections

    func fail(_ request: any DialedRequest, _ error: RPCError) { failed.append((request, error)) }

    func planTimeout(at deadline: LoopTime) { nextTimeout = min(nextTimeout, deadline) }

    func planFlush(of connection: DialedConnection) { unflushed.append(connection) }

    /// Records the outcome of a connection attempt, and updates the backoff.
    /// - Parameter failure: nil if the node was reached.
    func noteAttempt(of connection: DialedConnection, failure: RPCError?) {
        guard let peer = peers[connection.node], peer.address == connection.address else { return }
        let least = Self.backoffMilliseconds.lowerBound
        let most = Self.backoffMilliseconds.upperBound
        // A wrong identity or a TLS failure lasts until an operator fixes the configuration, so retry less often.
        let wait = failure?.reason == .wrongPeer ? 4 * most : min(least << min(peer.failedAttempts, 8), most)
        peer.failedAttempts = failure == nil ? 0 : peer.failedAttempts + 1
        peer.failure = failure.map { ($0, Dialer.now + wait) }
        shared.noteAttempt(at: connection.node, failure: failure)
    }

    /// Stops routing requests to the connection, so that the next request opens a new one.
    func stopUsing(_ connection: DialedConnection) {
        guard let peer = peers[connection.node] else { return }
        if let index = peer.lanes.values.firstIndex(where: { $0 === connection }) { peer.lanes.remove(at: index) }
        if peer.replication === connection { peer.replication = nil }
    }

    func forget(_ connection: DialedConnection) {
        stopUsing(connection)
        connections[connection.token] = nil
    }
}
