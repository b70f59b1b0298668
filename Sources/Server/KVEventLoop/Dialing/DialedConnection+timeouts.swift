internal import CLinux
internal import KVCore
internal import KVMetadata
import KVServerProtocol
internal import KVWire

/// Enforces the timeouts of the requests and of the connection itself.
extension DialedConnection {
    /// The most reads that are spent on draining the socket before requests are declared timed out.
    private static let maxReadsBeforeTimeout = 256
    /// How long timeouts are postponed after a large message last made progress. The socket buffers can hold several
    /// MiB, whose transfer this process cannot observe.
    private static let transferMilliseconds: UInt64 = 5000
    /// The least interval between timeout checks, so that one scan of the pending requests expires many of them.
    private static let timeoutGrainMilliseconds: UInt64 = 5

    /// A silent connection with more unsent bytes is closed instead of suspended.
    private static let maxSuspendedBytes = 16 << 20

    /// A connection is closed after this long without a request, if its loop can do without it.
    private static let idleMilliseconds: UInt64 = 60_000

    /// Fails the requests that have timed out. It drains the socket first, because the delay may be a stall of this
    /// process and not of the peer.
    func expire(now: LoopTime) {
        if isSuspended || isOpen && endIfIdleOrLossy(now: now) { return }
        if !waiting.isEmpty { divertWaiting(now: now) }
        if isEnded { return }
        guard nextDeadline <= now else { return loop.planTimeout(at: nextDeadline) }
        if case .connecting = phase { finishConnecting() }
        switch phase {
        case .resolving, .connecting, .ended: break
        case .greeting, .introducing, .open: _ = (0..<Self.maxReadsBeforeTimeout).allSatisfy { _ in read() }
        }
        if isEnded { return }
        if !isOpen && connectDeadline <= now {
            let timeout = loop.shared.options.connectTimeoutMilliseconds
            let error = RPCError(.unavailable, "no HELLO from \(address) in \(timeout) ms")
            // If the peer has not even accepted the TCP connection, there is no handshake to wait for.
            if silentSince == nil { return end(error) }
            for request in exchange(&waiting, with: []) { loop.fail(request, error) }
            connectDeadline = now + timeout
        }
        for request in waiting where request.deadline <= now { loop.fail(request, Self.notReached) }
        waiting.removeAll { $0.deadline <= now }
        let expired = takeRequests { max($0.deadline, transferEndsAt) <= now }
        for (request, _) in expired {
            loop.fail(request, RPCError(.deadlineExceeded, "no answer in time", reason: .indeterminate))
        }
        if !expired.isEmpty || pendingCount == 0, let silence = exceededSilence(now: now) {
            return end(afterSilenceOf: silence)
        }
        if isRetired && pendingCount == 0 { return end(Self.closed) }
        loop.planTimeout(at: max(nextDeadline, now + Self.timeoutGrainMilliseconds))
    }

    /// Closes the connection if nobody needs it, or if its packets are lost while requests with long timeouts wait.
    private func endIfIdleOrLossy(now: LoopTime) -> Bool {
        let lossMilliseconds = loop.shared.options.lossMilliseconds
        if pendingCount > 0, let silentSince {
            loop.planTimeout(at: now + lossMilliseconds)
            if max(silentSince + lossMilliseconds, transferEndsAt) <= now, linux_is_retransmitting(socket) {
                end(afterSilenceOf: lossMilliseconds)
            }
        } else if usedAt + Self.idleMilliseconds <= now, loop.mayClose(self) {
            end(Self.closed)
        }
        return isEnded || isSuspended
    }

    /// Gives the connection up. Its requests fail as timed out, because that is how their senders notice a link that
    /// takes new connections but loses some messages (R8 of docs/internals/replication.md).
    ///
    /// The socket stays open if possible: the peer may only be paused, and no new connection may reach it afterwards.
    private func end(afterSilenceOf milliseconds: UInt64) {
        let error = RPCError(.deadlineExceeded, "no response for \(milliseconds) ms")
        guard isOpen, !isRetired, output.count - sentBytes <= Self.maxSuspendedBytes, loop.suspend(self) else {
            return end(error)
        }
        isRetired = true
        isSuspended = true
        flushedCount = appendedCount
        failPending(error)
    }

    /// Handles a retired connection that has received bytes, and has no pending request.
    @inline(never)
    func resumeOrEnd() {
        guard isSuspended, !isEnded else { return end(Self.closed) }
        isRetired = false
        isSuspended = false
        if !loop.resume(self) { end(Self.closed) }
    }

    /// Returns the silence limit that the connection has exceeded, in milliseconds, or nil if it may stay open.
    ///
    /// The limit is short during packet loss: TCP backs off its retransmissions, so a new connection recovers sooner.
    /// Otherwise it is long, because reconnecting to an overloaded node only burdens it with more handshakes.
    private func exceededSilence(now: LoopTime) -> UInt64? {
        let options = loop.shared.options
        let limit = linux_is_retransmitting(socket) ? options.lossMilliseconds : options.silenceMilliseconds
        return silentSince.flatMap { $0 + limit <= now ? limit : nil }
    }

    /// Postpones all timeouts because a large message is making progress. The requests queued behind it would otherwise
    /// time out, and make a healthy peer look dead.
    func noteTransfer() { transferEndsAt = Dialer.now + Self.transferMilliseconds }

    private var nextDeadline: LoopTime {
        if pendingCount > 0 { return max(transferEndsAt, slots.reduce(.max) { min($0, $1.request?.deadline ?? .max) }) }
        // The peer still owes its handshake, or responses to requests that have timed out.
        let silenceEndsAt = silentSince.map { $0 + loop.shared.options.silenceMilliseconds } ?? .max
        return isOpen ? silenceEndsAt : waiting.reduce(min(connectDeadline, silenceEndsAt)) { min($0, $1.deadline) }
    }

    /// Removes the matching pending requests, and returns them in the order in which they were sent.
    func takeRequests(where isTaken: (any DialedRequest) -> Bool) -> [(request: any DialedRequest, order: Int)] {
        var taken: [(request: any DialedRequest, order: Int)] = []
        for id in slots.indices {
            guard let request = slots[id].request, isTaken(request) else { continue }
            slots[id].request = nil
            taken.append((request, slots[id].order))
        }
        pendingCount -= taken.count
        return taken.sorted { $0.order < $1.order }
    }
}
