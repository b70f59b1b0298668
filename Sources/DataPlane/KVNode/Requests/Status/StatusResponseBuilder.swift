import KVCore
import KVMetadata
import KVReplica
import KVServerProtocol
import KVStatus
import KVStorage
import KVWire
import Synchronization

/// Builds a GetStatus response in small steps. Each step covers a few shards, or a part of one shard's digest (a hash
/// for comparing replicas).
final class StatusResponseBuilder: SteppedResponse {
    /// The estimated costs, in nanoseconds, of checking whether this node has a shard, and of reporting a shard
    /// (excluding its digest).
    private static let lookCost = 100
    private static let reportCost = 2000

    private let loop: LoopContext
    private let request: GetStatusRequest
    private var hasBegun = false
    private var shard = 1
    private var digest: RootDigest?

    init(_ loop: LoopContext, _ request: GetStatusRequest) {
        self.request = request
        self.loop = loop
    }

    func step(now: MonotonicTime, _ parts: borrowing ResponseParts<GetStatusResponse>) -> Bool {
        let node = loop.node
        guard exchange(&hasBegun, with: true) else {
            var status = node.reporter.statusWithoutShards(now: now)
            if request.withLoad { status.load = node.info.load.withLock { $0.samples(now: now) } }
            status.events = node.events.reports(now: now, withDetails: request.withDetails)
            if request.withDetails, let rules = node.context.revocations.rules {
                status.tokenUses = node.info.tokenUses(of: rules, now: now)
            }
            parts.append(status)
            return false
        }
        if shard > node.shardCount { return true }
        var part = GetStatusResponse()
        var budget = LoopContext.stepBudget
        while budget > 0, shard <= node.shardCount, let digest = finishDigest(&budget) {
            if var status = node.reporter.status(of: shard, now: now) {
                loop.withStores { node.reporter.measure(&status) }
                status.digest = digest
                part.shards.append(status)
                budget -= Self.reportCost
            }
            budget -= Self.lookCost
            shard += 1
        }
        if !part.shards.isEmpty { parts.append(part) }
        return false
    }

    /// The digest of the current shard, or nil if the budget ran out first.
    private func finishDigest(_ budget: inout Int) -> UInt64? {
        var root = digest.take() ?? RootDigest()
        return loop.withStores {
            guard let store = loop.node.table.records(shard) else { return 0 }
            if store.add(to: &root, budget: &budget) { return root.value }
            digest = root
            return nil
        }
    }
}
