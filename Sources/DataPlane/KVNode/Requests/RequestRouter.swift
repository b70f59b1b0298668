import KVCore
import KVMembership
import KVReplica
import KVServerProtocol
import KVShardMap
import KVWire
import Synchronization

/// Handles the requests that this node cannot answer itself: it forwards them to another node, or refuses them.
final class RequestRouter {
    private let loop: LoopContext
    private let node: Node
    private let waiting: LazyWaitingRoom
    /// The liveness flags of the open connections.
    private var openConnections: [UInt64: ConnectionLiveness] = [:]

    init(_ loop: LoopContext, waiting: LazyWaitingRoom) {
        self.loop = loop
        node = loop.node
        self.waiting = waiting
    }

    /// Answers a request with the error for `refusal`. A request for another node's shard is forwarded instead, if it
    /// allows that (`isRouted`).
    @inline(never)
    func refuse(_ refusal: Refusal, _ active: ActiveRequest) {
        var refusal = refusal
        if case .notHosted(let shard) = refusal, active.request.pointee.isRouted {
            guard let other = forward(active.request.pointee, of: shard, now: active.now) else { return }
            refusal = other
        }
        var error = refusal.error(method: active.request.pointee.method, node: node)
        if case .severalShards = refusal, active.request.pointee.method == .transact,
            let request = try? TransactRequest(decoding: active.request.pointee.payload)
        {
            error.message = request.explainShards(loop.routing)
        }
        switch refusal {
        case .memoryFull: node.reporter.recordRefusal(by: .node, now: active.now)
        case .databaseFull(let database): node.reporter.recordRefusal(by: .database(database), now: active.now)
        case .unconfirmedLayout(let database):
            return LayoutService(loop).answerAfterAsking(about: database, active.request.pointee)
        case .overloaded, .tooManyWaiters: node.budget.noteRefusal()
        case .expired where active.request.pointee.refusalDelayMilliseconds > 0:
            let reply = loop.responder.deferReply(to: active.request.pointee)
            let delay = UInt64(active.request.pointee.refusalDelayMilliseconds)
            return node.environment.after(milliseconds: delay) { [error] in reply.send(error) }
        default: break
        }
        loop.responder.fail(error, active)
    }

    /// Forwards a Get, a write or a GetShardContents to the shard's primary, or returns why it cannot. The node
    /// must have decoded the request before.
    /// - Parameter answerBytes: the expected size of the response.
    @inline(never)
    func forward(_ request: NodeRequest, of shard: Int, answerBytes: Int = 0, now: MonotonicTime) -> Refusal? {
        if node.directory.route(of: shard).hasNoNode { return .notHosted(shard: shard) }
        let method = request.method
        guard method.isWrite || method == .get || method == .getShardContents else { return .notHosted(shard: shard) }
        let payload = request.payload
        guard node.forwarder.hasRoom(for: payload.count + answerBytes, of: request.caller) else { return .overloaded }
        let identity: ForwardedCall.Identity = !method.isWrite ? .read : request.hasCallID ? .caller : .node(nil)
        if method == .lock {
            guard let lock = try? LockRequest(decoding: payload) else { return .malformed }
            forward(lock, request, identity: identity, of: shard, now: now)
            return nil
        }
        let origin = loop.responder.origin(
            of: request,
            shard: shard,
            answerBytes: answerBytes,
            connection: liveness(of: request.connection),
            now: now
        )
        let host = loop.access.host(of: request.connection)
        node.forwarder.forward(ForwardedCall(method, payload, identity: identity, clientHost: host, for: origin))
        return nil
    }

    /// Forwards a Lock, and extends its deadline by the time that it may wait (rule L3 of
    /// docs/internals/replication.md).
    private func forward(
        _ lock: LockRequest,
        _ frame: NodeRequest,
        identity: ForwardedCall.Identity,
        of shard: Int,
        now: MonotonicTime
    ) {
        let wait = min(
            UInt64(clamping: lock.waitMilliseconds),
            DeduplicationTimeouts.longestLockWait,
            WaitingRoom.latestEnd(of: frame, now: now).milliseconds(since: now)
        )
        var lock = lock
        lock.waitMilliseconds = Int(wait)
        lock.ticket = node.lockTicket(lock.ticket, for: lock.key, of: frame.caller).ticket
        let waiter = ForwardedLock(in: waiting.room, probe: openConnections[frame.connection]?.probe)
        waiting.room.park(waiter, for: frame)
        let timeout = frame.timeoutMilliseconds == 0 ? MonotonicTime.max : now + UInt64(frame.timeoutMilliseconds)
        var origin = loop.responder.origin(of: frame, shard: shard, connection: waiter.liveness, now: now)
        origin.deadline = min(origin.deadline + wait, timeout.earlier(by: frame.replyMilliseconds))
        node.forwarder.forward(ForwardedCall(.init(request: lock, start: now), identity: identity, for: origin))
    }

    /// Sends an operator's request to the node `name`, for a caller that can reach only this node.
    /// - Returns: false if the name is empty or this node's own, in which case this node must answer.
    func relay(_ request: some RequestMessage, _ frame: NodeRequest, to name: String, now: MonotonicTime)
        throws(RPCError) -> Bool
    {
        if name.isEmpty || name == node.name { return false }
        // Reserve memory for the largest relayed response: a status, which has an item for each shard.
        let bytes = 4096 + 128 * loop.table.shardCount
        guard node.forwarder.hasRoom(for: bytes, of: frame.caller) else { throw Overload.error }
        loop.responder.relay(request, frame, to: name, answerBytes: bytes, now: now)
        return true
    }

    /// A flag that tells the forwarder when the connection has closed, so that it stops retrying.
    func liveness(of connection: UInt64) -> ConnectionLiveness {
        if let known = openConnections[connection] { return known }
        openConnections[connection] = ConnectionLiveness()
        return openConnections[connection]!
    }

    /// Like `liveness`, for a connection that may have ended already.
    func lateLiveness(of connection: UInt64) -> ConnectionLiveness { openConnections[connection] ?? .ended }

    func connectionBegan(_ connection: UInt64, probe: (any ConnectionProbe)?) {
        openConnections[connection] = ConnectionLiveness(probe: probe)
    }

    /// Whether the client has closed its side of a connection that this loop still serves. It can cost a system call.
    func isClosedByClient(_ connection: UInt64) -> Bool { openConnections[connection]?.isClosedByClient == true }

    func connectionStoppedSending(_ connection: UInt64) {
        liveness(of: connection).hasStoppedSending.store(true, ordering: .relaxed)
    }

    func connectionEnded(_ connection: UInt64) {
        openConnections.removeValue(forKey: connection)?.hasEnded.store(true, ordering: .relaxed)
    }
}
