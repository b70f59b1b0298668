internal import Glibc
internal import KVCore
import KVMetadata
internal import KVServerProtocol
internal import KVShardMap
internal import KVWire
internal import Synchronization

/// The connections that one loop has made to other nodes. Only the loop's thread uses it.
///
/// Each `TrafficClass` has its own connection. If that does not open, the first loop sends the request on another one,
/// and the other loops hand it to the first. So the first loop alone sends heartbeats, and keeps a spare connection
/// beside theirs, which also carries all Gathers. It renews the spare every few seconds, and so learns whether new
/// connections work.
final class LoopDialer {
    /// The epoll tokens of dialled connections have this bit, which no pointer has.
    static let tokenBit: UInt64 = 1 << 63

    let shared: Dialer
    let mailbox: LoopMailbox
    let workspace: TLSWorkspace
    /// The read buffer that all outgoing connections of this loop share.
    let input = UnsafeMutableRawBufferPointer.allocate(byteCount: ClientSockets.bufferBytes, alignment: 64)
    private let isFirst: Bool
    private var revision = 0
    private var peers: [String: DialedPeer] = [:]
    /// The open connections, by their epoll tokens.
    private var connections: [UInt64: DialedConnection] = [:]
    private var lastToken = LoopDialer.tokenBit
    /// The connections with requests that must be written at the end of this loop iteration.
    private var unflushed: [DialedConnection] = []
    /// Requests that have failed or are back from the first loop, and whose completions have yet to run.
    private var ended: [EndedRequest] = []
    private let returned: ReturnedRequests
    /// When the spare connections are next looked after. It is `max` until this loop has sent a heartbeat.
    private var nextRenewal = LoopTime.max
    /// The last `Dialer.pingRequestedAt` that this loop has acted on.
    private var pingRequestedAt = LoopTime.zero
    /// When the next request or attempt to connect times out, by the monotonic clock.
    private var nextTimeout = LoopTime.max
    /// The connections that wait for a DNS lookup.
    private var resolving: [DialedConnection] = []

    /// Must be called on the loop's thread.
    init(_ shared: Dialer, mailbox: LoopMailbox, workspace: TLSWorkspace, isFirst: Bool) {
        self.shared = shared
        self.mailbox = mailbox
        self.workspace = workspace
        self.isFirst = isFirst
        returned = ReturnedRequests(to: mailbox, of: shared)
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
        let method = request.method
        if method == .appendEntries, let connection = peer.replication { return connection.send(request) }
        if method == .heartbeat || method == .gather, !isFirst { return shared.queue(request) }
        let trafficClass = TrafficClass(of: method, for: request.caller)
        if let connection = peer.assigned[trafficClass] { return connection.send(request) }
        open(trafficClass, to: peer, for: request)
    }

    @inline(never)
    private func open(_ trafficClass: TrafficClass, to peer: DialedPeer, for request: any DialedRequest) {
        if let failure = peer.failure, Dialer.now < failure.retryAt { return divert(request, orFail: failure.error) }
        let connection = makeConnection(to: peer, for: trafficClass)
        _ = peer.assign(connection, to: trafficClass)
        connection.send(request)
        if !connection.connect() { resolving.append(connection) }
    }

    private func makeConnection(to peer: DialedPeer, for trafficClass: TrafficClass) -> DialedConnection {
        lastToken += 1
        let connection = DialedConnection(
            to: peer.node,
            at: peer.address,
            trafficClass: trafficClass,
            token: lastToken,
            loop: self
        )
        // After a failed attempt, no request waits for the next if it has another way.
        if peer.failure != nil { connection.detourAt = .zero }
        connections[lastToken] = connection
        return connection
    }

    /// Fetches changed addresses, and requests that other threads have queued, from the shared `Dialer`.
    private func follow() {
        revision = shared.revision.load(ordering: .acquiring)
        let queued = isFirst ? shared.takeQueued() : []
        ended += returned.take()
        let addresses = shared.addresses
        for (name, peer) in peers where addresses[name] != peer.address {
            peers[name] = nil
            let error = RPCError(.unavailable, "the node is no longer at \(peer.address)", reason: .draining)
            for connection in peer.connections { connection.retire(error) }
        }
        for (name, address) in addresses where peers[name] == nil { peers[name] = DialedPeer(name, at: address) }
        for request in queued { route(request) }
        pingIfRequested()
    }

    private func pingIfRequested() {
        let requestedAt = shared.pingRequestedAt
        guard requestedAt > pingRequestedAt else { return }
        pingRequestedAt = requestedAt
        for connection in connections.values where connection.trafficClass.forwardsWrites { connection.pingIfIdle() }
    }

    // MARK: Without a new connection

    func hasDetour(for request: any DialedRequest) -> Bool {
        !isFirst || peers[request.node]?.detour(for: TrafficClass(of: request.method, for: request.caller)) != nil
    }

    /// Sends a request whose traffic class has had no open connection by another way, or fails it if there is none.
    func divert(_ request: any DialedRequest, orFail error: RPCError) {
        guard let peer = peers[request.node] else { return fail(request, error) }
        guard isFirst else { return shared.queue(HandedOverRequest(request, returningTo: returned)) }
        var trafficClass = TrafficClass(of: request.method, for: request.caller)
        // An earlier request may just have moved a connection to the traffic class.
        if !peer.isOpen(trafficClass) {
            switch peer.detour(for: trafficClass) {
            case nil: return fail(request, error)
            case .share(let other): trafficClass = other
            case .move(let source, let target):
                assign(peer.assigned[source]!, to: target, of: peer)
                trafficClass = target
            }
        }
        peer.assigned[trafficClass]!.send(request)
    }

    /// Gives an open connection to a traffic class, with the requests that have waited for the class's own.
    private func assign(_ connection: DialedConnection, to trafficClass: TrafficClass, of peer: DialedPeer) {
        guard let replaced = peer.assign(connection, to: trafficClass) else { return }
        if replaced.isOpen { return replaced.retire(DialedConnection.closed) }
        for request in replaced.abandon() { connection.send(request) }
    }

    /// Renews the spare connections that are missing or have failed, and at most one other.
    private func renewSpares(now: LoopTime) {
        let options = shared.options
        nextRenewal = now + options.renewalMilliseconds / 5
        let heard = peers.values.filter { $0.isHeard(within: options.lossMilliseconds, now: now) }
        let oldest = heard.filter { $0.renewedAt + options.renewalMilliseconds <= now }.min {
            $0.renewedAt < $1.renewedAt
        }
        for peer in heard where peer === oldest || peer.failure != nil || !peer.isOpen(.spare) { renewSpare(of: peer) }
    }

    private func renewSpare(of peer: DialedPeer) {
        guard peer.nextSpare == nil else { return }
        let connection = makeConnection(to: peer, for: .spare)
        peer.nextSpare = connection
        peer.renewedAt = Dialer.now
        if !connection.connect() { resolving.append(connection) }
    }

    /// Takes a silent connection out of its traffic class, but keeps it. Returns false if it is not worth keeping.
    func suspend(_ connection: DialedConnection) -> Bool {
        guard nextRenewal != .max, let peer = peer(of: connection) else { return false }
        peer.remove(connection)
        peer.suspended.append(connection)
        return true
    }

    /// Puts a suspended connection that has answered back to use. Returns false if no traffic class needs it.
    func resume(_ connection: DialedConnection) -> Bool {
        let wanted = [connection.trafficClass, .spare, .replication, TrafficClass(.others)]
        guard let peer = peer(of: connection), let trafficClass = wanted.first(where: { !peer.isOpen($0) }) else {
            return false
        }
        assign(connection, to: trafficClass, of: peer)
        return true
    }

    /// Whether an idle connection may be closed, because it is not needed as a detour and could be opened again.
    func mayClose(_ connection: DialedConnection) -> Bool {
        !connection.trafficClass.staysOpen && peer(of: connection)?.failure == nil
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
            if now >= nextRenewal { renewSpares(now: now) }
            planTimeout(at: nextRenewal)
        }
        if ended.isEmpty { return }
        for request in exchange(&ended, with: []) { request.complete() }
    }

    /// Writes the requests queued in this loop iteration, with one system call for each connection.
    func flush() {
        if unflushed.isEmpty { return }
        for connection in unflushed { connection.flush() }
        unflushed.removeAll(keepingCapacity: true)
    }

    /// The latest time at which the event loop must wake up for this dialer.
    var nextPass: LoopTime { ended.isEmpty && unflushed.isEmpty ? nextTimeout : .zero }

    // MARK: For the connections

    func fail(_ request: any DialedRequest, _ error: RPCError) {
        ended.append(EndedRequest(request: request, result: .failure(error)))
    }

    func planTimeout(at deadline: LoopTime) { nextTimeout = min(nextTimeout, deadline) }

    func planFlush(of connection: DialedConnection) { unflushed.append(connection) }

    private func peer(of connection: DialedConnection) -> DialedPeer? {
        peers[connection.node].flatMap { $0.address == connection.address ? $0 : nil }
    }

    /// Records the outcome of a connection attempt.
    /// - Parameter failure: nil if the node was reached.
    func noteAttempt(of connection: DialedConnection, failure: RPCError?) {
        guard let peer = peer(of: connection) else { return }
        let now = Dialer.now
        peer.noteAttempt(failure, now: now)
        shared.noteAttempt(at: peer.node, failure: failure)
        guard isFirst else { return }
        let isHeard = peer.isHeard(within: shared.options.lossMilliseconds, now: now)
        shared.noteDial(of: peer.node, failingBesideHeartbeats: isHeard ? failure : nil)
        if failure != nil { return }
        for silent in peer.suspended { silent.end(DialedConnection.closed) }
        if connection === peer.nextSpare {
            assign(connection, to: .spare, of: peer)
            // Heartbeats that have taken another class's connection get one again that the other node serves first.
            if let borrowed = peer.assigned[.heartbeats], borrowed.account != .replication {
                borrowed.retire(DialedConnection.closed)
            }
        } else if connection.trafficClass == .heartbeats {
            // What has ended the last connection for heartbeats may have broken the spare one too.
            renewSpare(of: peer)
            nextRenewal = min(nextRenewal, now + shared.options.renewalMilliseconds / 5)
            planTimeout(at: nextRenewal)
        }
    }

    /// Stops routing requests to the connection, so that the next request opens a new one.
    func stopUsing(_ connection: DialedConnection) { peers[connection.node]?.remove(connection) }

    func forget(_ connection: DialedConnection) {
        stopUsing(connection)
        connections[connection.token] = nil
    }
}
