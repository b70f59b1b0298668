import KVCore
import KVMembership
import KVMetadata
import KVReplica
import KVWire
import Synchronization

/// Replicates all shards of which this node is the primary. In each pass of the event loop, it batches their new
/// entries into AppendEntries requests to the other nodes. A request has a batch of entries and the watermarks for each
/// shard. An entry is one write.
///
/// It belongs to the first loop, and the completions of its AppendEntries requests run there.
final class ReplicationSender: @unchecked Sendable {
    /// The AppendEntries requests to one node.
    private struct Channel {
        /// The next AppendEntries request: its bytes, and the batches among them.
        var bytes: [UInt8] = []
        var batches: [EntryBatch] = []
        var inFlight = 0
        var bytesInFlight = 0
        let window: (messages: Int, bytes: Int)

        var hasWindow: Bool { inFlight < window.messages && bytesInFlight < window.bytes }

        mutating func append(from replica: inout ShardReplica, for index: Int, maxBytes: Int = 0) {
            batches.append(replica.appendBatch(for: index, maxBytes: maxBytes, to: &bytes))
        }

        /// Removes the next AppendEntries request, and counts it as in flight.
        mutating func takeRequest() -> (bytes: [UInt8], batches: [EntryBatch]) {
            let request = (bytes: exchange(&bytes, with: []), batches: exchange(&batches, with: []))
            bytes.reserveCapacity(min(request.bytes.count, 64 << 10) + 256)
            batches.reserveCapacity(8)
            inFlight += 1
            bytesInFlight += request.bytes.count
            return request
        }
    }

    /// The state of sending to one other node.
    private struct Link {
        let node: String
        var entries: Channel
        var views: [HeartbeatResponse.ViewEntry] = []
        var viewBytes = 0
        /// The shards that have more to send to the peer than currently fits.
        var blocked: Set<Int> = []
        /// For fairness among blocked shards: a count of the batches sent with entries, and its value at each shard's
        /// last batch.
        var batchCount: UInt64 = 0
        var lastBatches: [Int: UInt64] = [:]
        /// The shards that have an empty, non-urgent batch to send to the peer, and when the first of them was queued.
        var queued: [Int] = []
        var queuedAt = MonotonicTime.max
        /// The exponential backoff after a failure, and the time of the next retry.
        var pause: UInt64 = 0
        var retryAt = MonotonicTime.zero
        /// The number of consecutive failures. It is reset when entries are stored, or when nothing fails for a lease
        /// period.
        var failureCount = 0
        var failedAt = MonotonicTime.zero
        /// A batch whose request has timed out, until the node has taken that or other entries.
        var overdue: EntryBatch?
    }

    private let loop: LoopContext
    private let node: Node
    private var links: [Link] = []
    private var linkIndex: [String: Int] = [:]
    /// No link has anything to do before this time.
    private var dueAt = MonotonicTime.max

    /// How long the announcement of a commit is delayed if no replica has asked for it, in milliseconds (rule S3 of
    /// docs/internals/replication.md). After the lower bound it is piggybacked on the next AppendEntries request, and
    /// after the upper bound it is sent in a request of its own.
    static let commitDelay: ClosedRange<UInt64> = 20...100
    private static let maxPause: UInt64 = 100
    /// The number of consecutive failures after which a link is reported as down. Their backoffs add up to about a
    /// second.
    private static let maxFailures = 16
    /// With more bytes than this in flight, an AppendEntries request gets the longer timeout for bulk transfers.
    private static let bulkBytes = 1 << 20

    init(_ loop: LoopContext) {
        self.loop = loop
        node = loop.node
    }

    /// Adds a shard's pending entries to the next AppendEntries requests for its followers. The caller holds the
    /// shard's lock.
    func collect(from replica: inout ShardReplica, now: MonotonicTime) {
        guard replica.role.isPrimary else { return }
        for index in replica.followers.indices {
            let link = replica.followers[index].link ?? link(to: replica.followers.nodes[index])
            replica.setLink(link, for: index)
            if !collect(from: &replica, for: index, into: &links[link], now: now) {
                links[link].blocked.insert(replica.shard)
            }
            dueAt = .zero
        }
    }

    /// Adds one follower's pending entries to its link. Returns false if the link cannot take all of them now.
    private func collect(from replica: inout ShardReplica, for index: Int, into link: inout Link, now: MonotonicTime)
        -> Bool
    {
        let follower = replica.followers[index]
        let maxBytes = replica.settings.messageBytes - MemoryLayout<EntryBatch>.size
        let room = maxBytes - link.entries.bytes.count - link.viewBytes
        let maySend = link.entries.hasWindow && room > 0
        switch follower.state {
        case .asked: return true
        case .unknown:
            guard maySend, now >= link.retryAt else { return false }
            if let view = replica.replicaState?.viewEntry {
                link.views.append(view)
                link.viewBytes += view.key.utf8.count + view.value.count + 32
            }
            link.entries.append(from: &replica, for: index)
            return true
        case .streaming: break
        }
        if replica.hasUrgentBatch(for: index) {
            guard maySend else { return false }
            link.entries.append(from: &replica, for: index, maxBytes: room)
        }
        let sent = replica.followers[index].sent
        if sent > follower.sent, sent < replica.last || !link.lastBatches.isEmpty {
            link.batchCount += 1
            link.lastBatches[replica.shard] = link.batchCount
        }
        if !follower.isQueued, replica.needsEmptyBatch(for: index) {
            replica.setQueued(true, for: index)
            link.queued.append(replica.shard)
            link.queuedAt = min(link.queuedAt, now)
        }
        return sent == replica.last
    }

    private func link(to name: String) -> Int {
        if let index = linkIndex[name] { return index }
        linkIndex[name] = links.count
        let sizes = node.context.slices
        links.append(Link(node: name, entries: Channel(window: (sizes.windowMessages, sizes.windowBytes))))
        return links.count - 1
    }

    /// Sends the AppendEntries requests that `collect` has filled.
    /// - Returns: the latest time at which this method must be called again.
    @inline(__always)
    func send(now: MonotonicTime) -> MonotonicTime {
        if now >= dueAt { sendDue(now: now) }
        return dueAt
    }

    private func sendDue(now: MonotonicTime) {
        dueAt = .max
        for index in links.indices {
            let delay = links[index].entries.batches.isEmpty ? Self.commitDelay.upperBound : Self.commitDelay.lowerBound
            if now.milliseconds(since: links[index].queuedAt) >= delay, links[index].entries.hasWindow {
                addQueuedBatches(index)
            }
            let wasFull = !links[index].entries.batches.isEmpty
            if wasFull { send(on: index, now: now) }
            // Skip a link that has too much in flight. It is examined again when an AppendEntries request completes.
            guard links[index].entries.hasWindow else { continue }
            if !links[index].queued.isEmpty { dueAt = min(dueAt, links[index].queuedAt + Self.commitDelay.upperBound) }
            guard !links[index].blocked.isEmpty else {
                if !links[index].lastBatches.isEmpty { links[index].lastBatches = [:] }
                continue
            }
            if wasFull || links[index].retryAt != .zero && now >= links[index].retryAt { unblock(index) }
            if now >= links[index].retryAt {
                links[index].retryAt = .zero
            } else {
                dueAt = min(dueAt, links[index].retryAt)
            }
        }
    }

    private func addQueuedBatches(_ link: Int) {
        while links[link].entries.bytes.count + links[link].viewBytes < node.table.settings.messageBytes,
            let shard = links[link].queued.popLast()
        {
            loop.withReplica(shard) { replica in
                guard let index = replica.followers.index(ofLink: link) else { return }
                replica.setQueued(false, for: index)
                guard replica.needsEmptyBatch(for: index) else { return }
                links[link].entries.append(from: &replica, for: index)
            }
        }
        if links[link].queued.isEmpty { links[link].queuedAt = .max }
    }

    /// Reschedules the link's blocked shards. The one that has waited longest goes first, so that busy shards starve no
    /// other.
    private func unblock(_ link: Int) {
        let lastBatches = links[link].lastBatches
        let shards = exchange(&links[link].blocked, with: []).sorted {
            (lastBatches[$0] ?? 0, $0) < (lastBatches[$1] ?? 0, $1)
        }
        loop.lookFirst(at: shards)
    }

    private func send(on link: Int, now: MonotonicTime) {
        let (bytes, batches) = links[link].entries.takeRequest()
        let request = AppendEntriesRequest(
            batches: bytes,
            now: now.milliseconds,
            views: exchange(&links[link].views, with: [])
        )
        links[link].viewBytes = 0
        node.budget.replication.add(bytes.count, ordering: .relaxed)
        let timeout = links[link].entries.bytesInFlight > Self.bulkBytes ? node.times.bulk : node.times.silence
        node.environment.send(request, to: links[link].node, timeoutMilliseconds: UInt32(timeout)) {
            [bytes = bytes.count] result in
            self.end(batches, bytes: bytes, on: link, result)
        }
    }

    private func end(
        _ batches: [EntryBatch],
        bytes: Int,
        on link: Int,
        _ result: Result<AppendEntriesResponse, RPCError>
    ) {
        loop.assertIsCurrent()
        links[link].entries.inFlight -= 1
        links[link].entries.bytesInFlight -= bytes
        node.budget.replication.subtract(bytes, ordering: .relaxed)
        let positions = (try? result.get())?.positions ?? []
        var offset = 0
        var isCurrent = false
        var hasFailed = false
        var hasStored = false
        for batch in batches {
            var position = FollowerPosition()
            if offset + MemoryLayout<FollowerPosition>.size <= positions.count {
                position = positions.withUnsafeBytes {
                    $0.loadUnaligned(fromByteOffset: offset, as: FollowerPosition.self)
                }
            }
            offset += MemoryLayout<FollowerPosition>.size
            guard loop.withReplica(Int(batch.shard), { $0.take(position, for: batch, from: link) }) else { continue }
            isCurrent = true
            if batch.entryBytes > 0 { hasStored = true }
            // A node that has only stalled takes the overdue entries when it wakes, and no others may follow.
            if let overdue = links[link].overdue, overdue.shard == batch.shard, position.last >= overdue.sent {
                hasStored = true
            }
            if position.view != batch.view || position.last < batch.sent { hasFailed = true }
        }
        dueAt = .zero
        guard hasFailed else {
            if hasStored {
                links[link].pause = 0
                links[link].failureCount = 0
            }
            if hasStored, links[link].overdue.take() != nil {
                node.membership.step(.answered(node: links[link].node))
            }
            if !links[link].blocked.isEmpty { unblock(link) }
            return
        }
        let now = node.environment.now
        // The follower waits for the lease of a dropped replica, which is no failure (P3).
        if case .success(let response) = result, response.waitMilliseconds > 0 {
            links[link].retryAt = now + min(UInt64(response.waitMilliseconds), node.times.freshness)
            return
        }
        if now >= links[link].retryAt {
            if now > links[link].failedAt + node.times.lease {
                links[link].pause = 0
                links[link].failureCount = 0
            }
            links[link].failedAt = now
            links[link].failureCount += 1
            links[link].retryAt = now + links[link].pause
            links[link].pause = min(Self.maxPause, 2 * links[link].pause + 2)
        }
        // Report a peer that keeps failing AppendEntries requests, so that it is dropped from its shards even if it
        // answers heartbeats (R8).
        var isStuck = links[link].failureCount >= Self.maxFailures
        if case .failure(let error) = result, [.deadlineExceeded, .invalidArgument].contains(error.code) {
            isStuck = true
            let overdue = batches.last { $0.entryBytes > 0 } ?? links[link].overdue ?? batches.last
            links[link].overdue = error.code == .deadlineExceeded ? overdue : nil
        }
        if isCurrent, isStuck {
            node.membership.step(.unanswered(node: links[link].node))
        }
    }
}
