import KVCore
import KVStorage
import KVWire
import Synchronization

/// A write that this node takes to the primary for a client that knows no views, or whose primary has changed under
/// way.
struct ForwardedWrite: Sendable {
    /// Who chose its version. Only that one knows all attempts, and so may choose another (R4).
    enum Author {
        case thisNode
        case client
        /// The client named a view, and takes each refusal for one of that view's primary.
        case clientWithView
    }

    struct Route: Hashable {
        let shard: Int
        let primary: String
    }

    struct Attempt {
        let write: ForwardedWrite
        let sentAt: UInt64
    }

    let shard: Int
    var request: SetRequest
    /// A Delete has no value, but has its own method.
    let isDelete: Bool
    /// By this node's clock; 0 = never.
    let expiresAt: UInt64
    /// When its call began, as far as it is known.
    let began: UInt64
    /// When its client stops waiting.
    let deadline: UInt64
    let address: ReplyAddress
    /// An attempt may have been executed.
    var isInDoubt = false
    var author = Author.client
    var client: Presence?
    /// Nil = it is counted elsewhere.
    var booking: Account.Booking?
}

/// Whether a client's connection has ended, for other threads.
final class Presence: Sendable {
    let hasLeft = Atomic(false)
}

extension Node {
    private static let retryMilliseconds: UInt64 = 10

    /// The writes that it is forwarding leave room for another one.
    var mayForward: Bool { forwardedWrites.bytes < waitingLimitBytes }

    /// Counts a write with its closures and its place in a connection.
    func bookForwarded(bytes: Int) -> Account.Booking { forwardedWrites.book(bytes + 512) }

    /// What forwarded writes may hold while they wait for the primary, and likewise reads.
    var waitingLimitBytes: Int { pool.limitBytes == 0 ? 256 << 20 : max(1 << 20, pool.limitBytes / 8) }

    /// Follows the rules for a simple client (docs/replication.md): the same stamp as long as an attempt is in doubt.
    func forward(_ write: ForwardedWrite) {
        if write.client?.hasLeft.load(ordering: .relaxed) == true { return giveUp(write, "its client left") }
        let now = surroundings.now
        guard now < write.deadline else { return giveUp(write, "the shard's primary did not answer in time") }
        guard let view = view(of: write.shard), view.number > 0, let primary = view.members.first else {
            return forwardLater(write)
        }
        var write = write
        write.request.view = view.number
        if write.isInDoubt { write.request.inDoubtMilliseconds = UInt32(clamping: max(1, now - write.began)) }
        if write.expiresAt > 0 {
            write.request.ttlMilliseconds = TimeToLive.remainingMilliseconds(deadline: write.expiresAt, now: now)
        }
        let timeout = UInt32(clamping: write.deadline - now)
        let route = ForwardedWrite.Route(shard: write.shard, primary: primary.node)
        let number = waitCount.add(1, ordering: .relaxed).newValue
        attempts.withLock { $0[route, default: [:]][number] = .init(write: write, sentAt: now) }
        @Sendable func completion(_ result: Result<MutationResponse, RPCError>) { end(number, on: route, result) }
        if write.isDelete {
            var request = DeleteRequest(
                key: write.request.key,
                view: view.number,
                version: write.request.version,
                condition: write.request.condition
            )
            request.durability = write.request.durability
            request.inDoubtMilliseconds = write.request.inDoubtMilliseconds
            surroundings.send(request, to: primary.node, timeoutMilliseconds: timeout, completion)
        } else {
            surroundings.send(write.request, to: primary.node, timeoutMilliseconds: timeout, completion)
        }
    }

    /// A write does not wait for a primary that has been replaced, unless that one answers soon.
    func endAttemptsAtOldPrimaries() {
        let now = surroundings.now
        let overdue = attempts.withLock { attempts in
            attempts = attempts.filter { !$0.value.isEmpty }
            return attempts.filter { view(of: $0.key.shard)?.members.first?.node != $0.key.primary }
                .flatMap { route, attempts in
                    attempts.filter { now >= $0.value.sentAt + times.silence }.map { (number: $0.key, route: route) }
                }
        }
        for (number, route) in overdue.sorted(by: { $0.number < $1.number }) {
            end(number, on: route, .failure(RPCError(.unavailable, "the primary was replaced", reason: .indeterminate)))
        }
    }

    private func end(_ number: UInt64, on route: ForwardedWrite.Route, _ result: Result<MutationResponse, RPCError>) {
        guard let attempt = attempts.withLock({ $0[route]?.removeValue(forKey: number) }) else { return }
        forwarded(attempt.write, result)
    }

    private func forwardLater(_ write: ForwardedWrite) {
        surroundings.after(milliseconds: Self.retryMilliseconds) { self.forward(write) }
    }

    private func forwarded(_ write: ForwardedWrite, _ result: Result<MutationResponse, RPCError>) {
        switch result {
        case .success(let response):
            let isRefused = response.isSuperseded || response.isConditionFailed
            // R4: what may have taken effect before is not done a second time.
            if isRefused && write.isInDoubt { return giveUp(write, "a newer write of the key came meanwhile") }
            guard response.isSuperseded, write.author != .client else { return write.address.send(response) }
            if write.author == .clientWithView { return write.address.send(notReady(write.shard)) }
            var next = write
            let isConditional = !write.request.condition.isNone
            next.request.version = stamper.withLock {
                $0.stamp(now: surroundings.now, above: response.current, isConditional: isConditional)
            }
            forward(next)
        case .failure(let error)
        where error.reason == .wrongView || error.reason == .notReady || error.reason == .notHosted:
            forwardLater(write)
        case .failure(let error) where error.code == .unavailable || error.code == .deadlineExceeded:
            var next = write
            if error.reason == .indeterminate { next.isInDoubt = true }
            forwardLater(next)
        case .failure(let error) where write.isInDoubt: giveUp(write, error.message)
        case .failure(let error): write.address.send(error)
        }
    }

    private func giveUp(_ write: ForwardedWrite, _ cause: String) {
        write.address.send(
            RPCError(
                write.isInDoubt ? .unknown : .unavailable,
                write.isInDoubt ? "the write may or may not have happened: \(cause)" : cause,
                reason: write.isInDoubt ? .indeterminate : .notReady,
                view: view(of: write.shard)
            )
        )
    }
}
