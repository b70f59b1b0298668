import KVServing
import KVCore
import KVMembership
import KVWire

/// Answers the copies of writes that replicating clients send to a shard's followers, which are its members other than
/// the primary (rule S10 of docs/replication.md).
///
/// A copy is never executed or forwarded. It waits until the primary's stream has brought the same call, and is then
/// answered from the call table, like a retry. Declining is always safe, because the client also waits for the primary.
final class ReceiptService {
    /// What identifies a copy's call, and the view in which its client collects receipts.
    private struct Copy {
        let call: CallID
        let digest: RequestDigest
        let view: UInt64
    }

    private struct Waiter {
        let copy: Copy
        let address: ReplyAddress
        /// When the copy is declined. A write that the primary has refused never arrives.
        let deadline: MonotonicTime
    }

    /// The limits of waiting copies. The first bounds the time of a visit to a shard, and the second the memory.
    static let maxWaitersOfShard = 256
    private static let maxWaiters = 4096
    /// A larger result is left to the primary, because sending it from every member would take longer than one hop.
    static let maxResultBytes = 16 << 10
    private static let deadlineCheckMilliseconds: UInt64 = 100

    private let loop: LoopContext
    private var waiters: [Int: [Waiter]] = [:]
    @exclusivity(unchecked) private var count = 0
    private var deadlineCheckAt = MonotonicTime.zero

    init(_ loop: LoopContext) { self.loop = loop }

    /// Answers a copy now, or lets it wait for its write.
    @inline(never)
    func receive(_ mutation: Mutation, of shard: Int, _ exchange: Exchange) {
        let call = exchange.request.pointee.owned(mutation.options.call)
        let copy = Copy(call: call, digest: RequestDigest(mutation, call: call), view: mutation.options.view)
        let hasRoom = count < Self.maxWaiters && waiters[shard]?.count ?? 0 < Self.maxWaitersOfShard
        var mayWait = hasRoom
        // A Touch with slack usually makes no entry that a copy could wait for.
        if case .touch(let touch) = mutation, touch.hasSlack { mayWait = false }
        if let receipt = loop.withReplica(shard, { answer(to: copy, in: &$0, mayWait: mayWait) }) {
            return loop.frames.response(exchange.id, receipt, to: exchange.output)
        }
        let address = loop.responder.address(of: exchange.request.pointee)
        let deadline = exchange.now + loop.node.times.silence
        waiters[shard, default: []].append(Waiter(copy: copy, address: address, deadline: deadline))
        count += 1
    }

    /// Answers those of the shard's copies whose wait is over.
    @inline(__always)
    func visit(_ shard: Int, now: MonotonicTime) { if count > 0 { release(shard, now: now) } }

    /// Declines the copies that have waited too long, and returns when to call this again.
    @inline(__always)
    func checkDeadlines(now: MonotonicTime) -> MonotonicTime {
        guard count > 0 else { return .max }
        if now >= deadlineCheckAt {
            deadlineCheckAt = now + Self.deadlineCheckMilliseconds
            for shard in waiters.keys.sorted() { release(shard, now: now) }
        }
        return deadlineCheckAt
    }

    @inline(never)
    private func release(_ shard: Int, now: MonotonicTime) {
        guard let all = waiters.removeValue(forKey: shard) else { return }
        let answers = loop.withReplica(shard) { replica in
            all.map { answer(to: $0.copy, in: &replica, mayWait: now < $0.deadline) }
        }
        for (waiter, receipt) in zip(all, answers) {
            if let receipt {
                waiter.address.send(receipt)
                count -= 1
            } else {
                waiters[shard, default: []].append(waiter)
            }
        }
    }

    /// Returns a receipt, which has no version if this replica declines, or nil if the copy must wait. In that case the
    /// loop is notified of the shard's progress.
    private func answer(to copy: Copy, in replica: inout ShardReplica, mayWait: Bool) -> Receipt? {
        let declined = Receipt(view: replica.view)
        guard copy.view == replica.view, Self.followersProveCommits(in: replica) else { return declined }
        switch replica.calls.find(copy.call, digest: copy.digest) {
        case .tooOld, .reused: return declined
        case .new: break
        case .known(let version, let result):
            // The view's primary may still lack an entry of an earlier view (S7).
            guard version.view == replica.view || !replica.keeps(.receiptView) else { return declined }
            if replica.isDurable, version > replica.flushed, replica.keeps(.receiptFlush) { break }
            guard let response = result.whole(in: replica.store), response.count <= Self.maxResultBytes else {
                return declined
            }
            return Receipt(view: replica.view, version: version, response: response)
        }
        guard mayWait else { return declined }
        replica.notifyOfProgress(loop.loopBit)
        return nil
    }

    /// Whether this replica is a follower, and an entry that all followers have flushed meets the commit rule (S3).
    private static func followersProveCommits(in replica: borrowing ShardReplica) -> Bool {
        guard let state = replica.replicaState, state.role.isMember, !state.isFirstMember, replica.hasEnoughMembers
        else { return false }
        if replica.hasJoiningReplica, replica.keeps(.receiptJoining) { return false }
        if state.redirect.members.count - 1 < state.flushQuorum, replica.keeps(.receiptQuorum) { return false }
        return true
    }
}
