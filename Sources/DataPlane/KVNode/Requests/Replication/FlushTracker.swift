import KVCore
import KVMembership
import KVMetadata
import KVReplica
import KVServerProtocol
import KVWire

/// Follows the node's disk for one event loop (rule R14 of docs/internals/replication.md). It requests the flushes that
/// durable shards need, tells their replicas when those have succeeded, and reports that to their primaries.
///
/// While the disk is quick, the answer to an AppendEntries request stays here for a moment, so that one message reports
/// both the replication and the flush. Otherwise the answer leaves at once, and a ReportFlushes follows.
final class FlushTracker {
    /// A flush that takes this long, in milliseconds, is not quick.
    static let quickMilliseconds: UInt64 = 5

    private struct Answer {
        let flush: UInt64
        let reply: DeferredReply
        var response: AppendEntriesResponse
    }

    private let loop: LoopContext
    private let log: NodeLog
    /// The shards with unflushed entries, as a list and by their numbers.
    private var shards: [Int] = []
    private var isListed: [Bool]
    private var answers: [Answer] = []
    /// The numbers of the newest flush that is needed, and of the newest successful one that this loop has seen.
    private var wanted: UInt64 = 0
    private var seen: UInt64 = 0
    /// The newest flush that an answer has not waited for.
    private var unreported: UInt64 = 0
    /// When the flush that this loop waits for stops being quick, or `.max` if it waits for none.
    private var lateAt = MonotonicTime.max

    /// Returns nil on a node without a disk.
    init?(_ loop: LoopContext) {
        guard let log = loop.node.log else { return nil }
        self.loop = loop
        self.log = log
        isListed = Array(repeating: false, count: loop.node.shardCount + 1)
    }

    /// Makes sure that a replica's entries are flushed, if its commit counts this disk. The caller holds the shard's
    /// lock.
    /// - Returns: the number of the flush that the replica waits for, or 0 if it waits for none.
    @inline(__always) @discardableResult
    func follow(_ replica: inout ShardReplica) -> UInt64 {
        guard let flush = replica.follow(log) else { return 0 }
        wanted = max(wanted, flush)
        if !exchange(&isListed[replica.shard], with: true) { shards.append(replica.shard) }
        return flush
    }

    /// Takes over the answer to an AppendEntries request whose entries wait for a flush. Returns false if the disk is
    /// not quick; the caller must then answer at once.
    func delay(_ response: AppendEntriesResponse, until flush: UInt64, _ active: ActiveRequest) -> Bool {
        guard active.now < lateAt, log.averageFlushMilliseconds < Self.quickMilliseconds else {
            unreported = max(unreported, flush)
            return false
        }
        let reply = loop.responder.deferReply(to: active.request.pointee)
        answers.append(Answer(flush: flush, reply: reply, response: response))
        return true
    }

    /// Acts on the flushes that have succeeded since the last pass of the loop.
    func advance(now: MonotonicTime) {
        let succeeded = log.succeededFlush
        if succeeded > seen {
            let mustReport = unreported > seen
            seen = succeeded
            lateAt = .max
            for answer in answers where answer.flush <= succeeded {
                answer.reply.sendFromLoop(answer.response.flushed)
            }
            answers.removeAll { $0.flush <= succeeded }
            updateReplicas(reporting: mustReport)
        } else if now >= lateAt {
            for answer in exchange(&answers, with: []) {
                unreported = max(unreported, answer.flush)
                answer.reply.sendFromLoop(answer.response)
            }
        }
    }

    /// Asks for the flush that the replicas need.
    /// - Returns: the latest time at which `advance` must be called.
    func request(now: MonotonicTime) -> MonotonicTime {
        guard wanted > seen else { return .max }
        log.request(flush: wanted, waking: loop.loopBit)
        // A flush that ended before the request wakes no loop.
        if log.succeededFlush > seen { return now }
        lateAt = min(lateAt, now + Self.quickMilliseconds)
        return answers.isEmpty ? .max : lateAt
    }

    /// A failed report is not retried, because a primary that lacks one asks again with an empty batch.
    private func updateReplicas(reporting: Bool) {
        var reports: [String: [ReportFlushesRequest.Flush]] = [:]
        let count = shards.count
        for index in 0..<count {
            let shard = shards[index]
            isListed[shard] = false
            loop.withReplica(shard) { replica in
                follow(&replica)
                guard reporting, replica.flushed > replica.commit, let primary = replica.remotePrimary else { return }
                reports[primary, default: []].append(.init(shard: shard, version: replica.flushed))
            }
        }
        shards.removeFirst(count)
        let node = loop.node
        for (primary, flushes) in reports.sorted(by: { $0.key < $1.key }) {
            let request = ReportFlushesRequest(node: node.name, flushes: flushes)
            node.environment.send(request, to: primary, timeoutMilliseconds: UInt32(node.times.silence)) { _ in }
        }
    }
}

extension AppendEntriesResponse {
    /// This answer once its entries are flushed. Primaries ignore that claim for the shards that need no flush here.
    fileprivate var flushed: AppendEntriesResponse {
        var response = self
        response.positions.withUnsafeMutableBytes { bytes in
            for offset in stride(from: 0, to: bytes.count, by: MemoryLayout<FollowerPosition>.size) {
                var position = bytes.loadUnaligned(fromByteOffset: offset, as: FollowerPosition.self)
                position.flushed = position.last
                bytes.storeBytes(of: position, toByteOffset: offset, as: FollowerPosition.self)
            }
        }
        return response
    }
}
