import KVCluster
import KVServing
import KVCore
import KVStorage
import KVWire
import Synchronization

/// Builds a GetStatus response in small steps. Each step covers a few shards, or a part of one shard's digest (a hash
/// for comparing replicas).
final class StatusAnswer: LongAnswer {
    /// The estimated costs, in nanoseconds, of checking whether this node has a shard, and of reporting a shard
    /// (excluding its digest).
    private static let lookCost = 100
    private static let reportCost = 2000

    private let loop: LoopContext
    private let requestID: UInt32
    private let request: GetStatusRequest
    /// Where the response begins in the output.
    private var start: Int?
    private var shard = 1
    private var digest: RootDigest?

    init(_ loop: LoopContext, _ requestID: UInt32, _ request: GetStatusRequest) {
        self.request = request
        self.loop = loop
        self.requestID = requestID
    }

    func step(now: MonotonicTime, output: OutputBuffer) -> Bool {
        let node = loop.node
        guard let start else {
            start = output.count
            loop.frames.beginFrame(in: output)
            var status = node.reporter.statusWithoutShards(now: now)
            if request.withLoad { status.load = node.info.load.withLock { $0.samples(now: now) } }
            status.append(to: output)
            return false
        }
        if shard > node.shardCount {
            loop.frames.endFrame(requestID, from: start, in: output)
            return true
        }
        // Protobuf merges the repeated fields of concatenated messages, so the shards can be appended in parts.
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
        if !part.shards.isEmpty { part.append(to: output) }
        return false
    }

    /// The digest of the current shard, or nil if the budget ran out first.
    private func finishDigest(_ budget: inout Int) -> UInt64? {
        var root = digest.take() ?? RootDigest()
        return loop.withStores {
            guard let store = loop.node.table.store(shard)?.takeUnretainedValue() else { return 0 }
            if root.add(store, budget: &budget) { return root.value }
            digest = root
            return nil
        }
    }
}
