import KVCore
import KVMembership
import KVReplica
import KVServerProtocol
import KVWire

/// Answers the copies of writes that replicating clients send to a shard's followers, which are its members other than
/// the primary (rule S10 of docs/internals/replication.md). It is a private part of the `CommitGate`.
///
/// A copy is never executed or forwarded. It waits until the primary's replication log has brought the same call, and
/// is then answered from the deduplication table, like a retry. Declining is always safe, because the client also waits
/// for the primary.
final class ReceiptQueue {

    private struct Waiter {
        let copy: Write
        let address: ReplyAddress
        /// When the copy is declined. A write that the primary has refused never arrives.
        let deadline: MonotonicTime
    }

    private let loop: LoopContext
    private let channel: ReplyChannel
    private var waiters: [Int: [Waiter]] = [:]
    private(set) var count = 0

    init(_ loop: LoopContext, channel: ReplyChannel) {
        self.loop = loop
        self.channel = channel
    }

    /// Answers a copy now, or lets it wait for its write.
    @inline(never)
    func receive(_ mutation: Mutation, of shard: Int, _ active: ActiveRequest) {
        let copy = Write(mutation, owner: active.request.pointee.callOwner)
        let limits = loop.node.context.slices
        var mayWait = count < limits.waitersOfLoop && waiters[shard]?.count ?? 0 < limits.waitersOfShard
        // A Touch with slack usually makes no entry that a copy could wait for.
        if case .touch(let touch) = mutation, touch.hasSlack { mayWait = false }
        if let receipt = loop.withReplica(shard, { answer(to: copy, in: &$0, mayWait: mayWait) }) {
            return channel.frames.response(active.id, receipt, to: channel.output(of: active))
        }
        let address = channel.address(of: active.request.pointee)
        let deadline = active.now + loop.node.times.silence
        waiters[shard, default: []].append(Waiter(copy: copy, address: address, deadline: deadline))
        count += 1
    }

    /// Answers those of the shard's copies whose wait is over.
    @inline(__always)
    func visit(_ shard: Int, now: MonotonicTime) { if count > 0 { release(shard, now: now) } }

    /// The shards for which copies wait, in ascending order.
    var shards: [Int] { waiters.keys.sorted() }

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
    private func answer(to copy: Write, in replica: inout ShardReplica, mayWait: Bool) -> Receipt? {
        if let receipt = replica.receipt(for: copy) { return receipt }
        guard mayWait else { return Receipt(view: replica.view) }
        replica.notifyOfProgress(loop.loopBit)
        return nil
    }

}
